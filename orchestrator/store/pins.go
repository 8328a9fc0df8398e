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

// FileVersions has the version of each secret and config of a task template, by ID. They are stored in the container label label.Files, so
// whatever compares, keeps or restores templates does the same for their files.
type FileVersions map[string]uint64

// FileVersionsOf returns the versions of all secrets and configs of a template. Those that its label omits are zero.
func FileVersionsOf(t swarm.TaskSpec) FileVersions {
	c := t.ContainerSpec
	if c == nil || len(c.Secrets)+len(c.Configs) == 0 {
		return nil
	}
	files := FileVersions{}
	for _, ref := range c.Secrets {
		files[ref.SecretID] = 0
	}
	for _, ref := range c.Configs {
		files[ref.ConfigID] = 0
	}
	for entry := range strings.SplitSeq(c.Labels[label.Files], ",") {
		id, number, _ := strings.Cut(entry, "=")
		if _, used := files[id]; used {
			files[id], _ = strconv.ParseUint(number, 10, 64) // only managers write the label
		}
	}
	return files
}

// String returns the value of label.Files. It is empty if all versions are the first.
func (f FileVersions) String() string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(f)) {
		if f[id] > 0 {
			out = append(out, fmt.Sprintf("%s=%d", id, f[id]))
		}
	}
	return strings.Join(out, ",")
}

// WithFileVersions returns a template with a value of label.Files, or without the label if that is empty. It does not modify t.
func WithFileVersions(t swarm.TaskSpec, value string) swarm.TaskSpec {
	if t.ContainerSpec == nil || t.ContainerSpec.Labels[label.Files] == value {
		return t
	}
	c := *t.ContainerSpec
	c.Labels = map[string]string{}
	maps.Copy(c.Labels, t.ContainerSpec.Labels)
	if c.Labels[label.Files] = value; value == "" {
		delete(c.Labels, label.Files)
	}
	if len(c.Labels) == 0 {
		c.Labels = nil
	}
	t.ContainerSpec = &c
	return t
}
