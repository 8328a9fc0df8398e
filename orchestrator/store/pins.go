package store

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Pins has the version of each secret and config of a task template, by ID. They are stored in the container label label.Files, so
// whatever compares, keeps or restores templates does the same for their files.
type Pins map[string]uint64

// PinsOf returns the versions of all secrets and configs of a template. Those that its label omits are zero.
func PinsOf(t swarm.TaskSpec) Pins {
	c := t.ContainerSpec
	if c == nil || len(c.Secrets)+len(c.Configs) == 0 {
		return nil
	}
	pins := Pins{}
	for _, ref := range c.Secrets {
		pins[ref.SecretID] = 0
	}
	for _, ref := range c.Configs {
		pins[ref.ConfigID] = 0
	}
	for pin := range strings.SplitSeq(c.Labels[label.Files], ",") {
		id, number, _ := strings.Cut(pin, "=")
		if _, used := pins[id]; used {
			pins[id], _ = strconv.ParseUint(number, 10, 64) // only managers write the label
		}
	}
	return pins
}

// String returns the value of label.Files. It is empty if all versions are the first.
func (p Pins) String() string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(p)) {
		if p[id] > 0 {
			out = append(out, fmt.Sprintf("%s=%d", id, p[id]))
		}
	}
	return strings.Join(out, ",")
}

// WithPins returns a template with a value of label.Files, or without the label if that is empty. It does not modify t.
func WithPins(t swarm.TaskSpec, pins string) swarm.TaskSpec {
	if t.ContainerSpec == nil || t.ContainerSpec.Labels[label.Files] == pins {
		return t
	}
	c := *t.ContainerSpec
	c.Labels = map[string]string{}
	maps.Copy(c.Labels, t.ContainerSpec.Labels)
	if c.Labels[label.Files] = pins; pins == "" {
		delete(c.Labels, label.Files)
	}
	if len(c.Labels) == 0 {
		c.Labels = nil
	}
	t.ContainerSpec = &c
	return t
}
