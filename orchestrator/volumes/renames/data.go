// Package renames protects data when a user renames a service, a volume or a stack. The cluster sees a renamed object
// as a new one.
//
// Services in the same stack file share their data on purpose. If a service gets the data of a service outside its
// file, [Record] makes it the successor of that service. [Gate] then ensures that their tasks never run at the same
// time. [Warnings] finds the data that remains under a former name.
package renames

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// maxSlots limits the slots for which a template is expanded. Services that have the same template meet in the first one.
const maxSlots = 16

// noData matches sockets, devices and configuration, which many services mount without ":ro". Only a node could see what a path is.
var noData = regexp.MustCompile(`^/$|^/(dev|etc|proc|run|sys|var/run)(/|$)|\.(sock|conf|ini|toml|ya?ml|pem|crt|key)$`)

// data is a volume or a directory that only one task may write to.
type data struct {
	kind, name string
	// local is set if each node has its own.
	local bool
	// standIn is set for a volume that "meshctl compose" has added, and that has no data of its own.
	standIn bool
}

func (d data) String() string { return d.kind + " " + d.name }

// dataOf returns the data of a service whose tasks have a template.
func dataOf(s *store.Service, template *swarm.TaskSpec) (out []data) {
	if volumes.Finite(s) {
		return nil
	}
	spec := s.Spec
	spec.TaskTemplate = *template
	for _, m := range volumes.Exclusive(&spec) {
		for _, name := range sources(s, m) {
			if m.Type == mount.TypeVolume {
				out = append(out, data{"volume", name, onDisk(m), strings.HasPrefix(m.Target, label.OwnTargets)})
			} else if name = path.Clean(name); !noData.MatchString(name) {
				out = append(out, data{kind: "directory", name: name, local: true})
			}
		}
	}
	return out
}

// writtenBy is like dataOf, whatever the number of replicas. A database that was scaled by mistake is still a database.
func writtenBy(s *store.Service, template *swarm.TaskSpec) []data {
	one := *s
	if one.Spec.Mode.Replicated != nil {
		one.Spec.Mode.Replicated = &swarm.ReplicatedService{}
	}
	return append(dataOf(s, template), dataOf(&one, template)...)
}

// shared returns the data that the current versions of two services both write to.
func shared(a, b *store.Service) []data {
	return common(writtenBy(a, &a.Spec.TaskTemplate), writtenBy(b, &b.Spec.TaskTemplate))
}

// mayShare returns the services of which some version may write to a part of the data.
func mayShare(v *store.View, all []data) []*store.Service {
	if len(all) == 0 {
		return nil
	}
	var names []string
	for _, d := range all {
		names = append(names, d.name)
	}
	return v.ServicesMounting(names...)
}

// wanted returns the data of the current version of a service.
func wanted(s *store.Service) []data { return dataOf(s, &s.Spec.TaskTemplate) }

// onDisk reports whether a mount is a lasting volume on the node's own disk.
func onDisk(m mount.Mount) bool {
	return volumes.HasAny(&swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{m}}})
}

// sources returns the source of a mount for each slot. All nodes count as one.
func sources(s *store.Service, m mount.Mount) (out []string) {
	var v placeholder.Values
	v.Service.ID, v.Service.Name, v.Service.Labels = s.ID, s.Spec.Name, s.Spec.Labels
	v.Task.ID, v.Task.Name, v.Node.ID, v.Node.Hostname = s.ID, s.ID, "{{.Node.ID}}", "{{.Node.Hostname}}"
	slots := 1
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil && volumes.PerSlot(m) {
		slots = int(min(max(*r.Replicas, 1), maxSlots))
	}
	for slot := range slots {
		v.Task.Slot = strconv.Itoa(slot + 1)
		if name, err := placeholder.Expand(m.Source, v); err == nil && name != "" {
			out = append(out, name)
		}
	}
	return out
}

// common returns the data that is in both lists.
func common(a, b []data) []data {
	return slices.DeleteFunc(slices.Clone(a), func(d data) bool {
		return !slices.ContainsFunc(b, func(o data) bool { return o.name == d.name })
	})
}

// contested describes data that tasks of two templates may both write to, or returns "" if there is none. Services that constraints keep
// apart, such as a primary and its replica, use one name for different data.
func contested(v *store.View, both []data, a, b *swarm.TaskSpec) string {
	for _, d := range both {
		x, errA := placement.RulesOf(a)
		y, errB := placement.RulesOf(b)
		if !d.local || errA == nil && errB == nil && slices.ContainsFunc(v.Nodes(), func(n *store.Node) bool { return x.Allow(n) && y.Allow(n) }) {
			return d.String()
		}
	}
	return ""
}

// alike reports whether two services with data look like one under two names. They have the same image in any version, and either the same
// name within their stacks or the same command and environment.
func alike(a, b *store.Service) bool {
	x, y := a.Spec.TaskTemplate.ContainerSpec, b.Spec.TaskTemplate.ContainerSpec
	return x != nil && y != nil && repository(x.Image) == repository(y.Image) &&
		(shortName(a) == shortName(b) || slices.Equal(x.Command, y.Command) && slices.Equal(x.Args, y.Args) && slices.Equal(x.Env, y.Env))
}

// duplicates reports whether two services run the same program, and one writes to all data of the other. Services that each have data
// of their own are neighbours, and share the rest on purpose.
func duplicates(a, b *store.Service) bool {
	own := func(s *store.Service) []data {
		return slices.DeleteFunc(writtenBy(s, &s.Spec.TaskTemplate), func(d data) bool { return d.standIn })
	}
	covers := func(x, y []data) bool { return len(common(x, y)) == len(x) }
	return alike(a, b) && (covers(own(a), own(b)) || covers(own(b), own(a)))
}

func repository(image string) string {
	if named, err := reference.ParseNormalizedNamed(image); err == nil {
		return named.Name()
	}
	return image
}

func shortName(s *store.Service) string { return strings.TrimPrefix(s.Spec.Name, s.Stack()+"_") }
