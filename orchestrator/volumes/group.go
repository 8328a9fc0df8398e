package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

func conflict(format string, args ...any) error {
	return errdefs.ErrConflict.WithMessage(fmt.Sprintf(format, args...))
}

func notFound(what string) error {
	return errdefs.ErrNotFound.WithMessage("volume " + what + ` not found; "meshctl volume ls --all-nodes" lists the volumes`)
}

// Resolve returns the copy of a volume that a user means. node is an ID or a hostname, or "" for the one valid copy.
func Resolve(v *store.View, name, node string) (*store.Volume, error) {
	copies := slices.DeleteFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return node != "" && c.NodeID != node && c.Hostname != node })
	copies = prefer(copies, func(c *store.Volume) bool { return !c.Stale && !c.Released })
	if len(copies) > 1 {
		copies = prefer(copies, func(c *store.Volume) bool {
			return len(c.Services) > 0 || slices.ContainsFunc(Users(v, c.NodeID, []string{name}), func(t *store.Task) bool {
				return tasklife.Started(t) && slices.Contains(Written(v, t), name)
			})
		})
	}
	switch {
	case len(copies) == 0 && node != "":
		return nil, notFound(name + " on node " + node)
	case len(copies) == 0:
		return nil, notFound(name)
	case len(copies) > 1 && node != "":
		return nil, conflict("several nodes with volume %s have the name %s: use the ID of one", name, node)
	case len(copies) > 1:
		return nil, conflict("volume %s is on %d nodes (%s): name the node that you mean", name, len(copies), hostList(copies))
	case node == "" && copies[0].Stale:
		return nil, conflict("volume %s has only an outdated copy, on node %s: name that node if you mean it", name, copies[0].Hostname)
	}
	return copies[0], nil
}

// prefer returns the copies for which better is true, or all if there are none.
func prefer(copies []*store.Volume, better func(*store.Volume) bool) []*store.Volume {
	if some := slices.DeleteFunc(slices.Clone(copies), func(c *store.Volume) bool { return !better(c) }); len(some) > 0 {
		return some
	}
	return copies
}

func hostList(copies []*store.Volume) string {
	const named = 5
	var hosts []string
	for _, c := range copies {
		hosts = append(hosts, c.Hostname)
	}
	if slices.Sort(hosts); len(hosts) > named {
		hosts = append(hosts[:named], "...")
	}
	return strings.Join(hosts, ", ")
}

// Group returns the sorted names of the volumes that have to move with a copy, including its own, and the service whose labels apply.
// Those are the other volumes of all tasks that use one of them, except for volumes of which each node has its own.
func Group(v *store.View, c *store.Volume) (names []string, service string) {
	names = []string{c.Name}
	for known := 0; known < len(names); {
		known = len(names)
		tasks := Followers(v, &store.VolumeOp{From: c.NodeID, Volumes: names})
		if len(tasks) > 0 {
			service = cmp.Or(service, v.Service(tasks[0].ServiceID).Spec.Name)
		}
		// During an update, the tasks that run may have other volumes than the next ones.
		for _, t := range append(tasks, slices.DeleteFunc(Users(v, c.NodeID, names), func(t *store.Task) bool { return !follows(v, t) })...) {
			for _, name := range portable(v, t) {
				if !slices.Contains(names, name) && unique(v, v.Volume(name, c.NodeID)) {
					names = append(names, name)
				}
			}
		}
	}
	slices.Sort(names)
	return names, service
}

// unique reports whether a copy has data that tasks find on no other node. c may be nil.
func unique(v *store.View, c *store.Volume) bool {
	valid := func(c *store.Volume) bool { return c != nil && !c.Remote && !c.Stale && !c.Released }
	return valid(c) && (len(c.Services) > 0 || !slices.ContainsFunc(v.VolumesNamed(c.Name), func(o *store.Volume) bool { return o != c && valid(o) }))
}

// follows reports whether a task gets a successor on the node to which its volumes go.
func follows(v *store.View, t *store.Task) bool {
	s := v.Service(t.ServiceID)
	return s != nil && !global(s) && tasklife.Wanted(t) && !t.Hook()
}

// Followers returns a task for each slot that has to run where an operation puts its volumes, now or when the slot is used again. The
// tasks are not stored. Those of owners come first, and among them those that are not jobs.
func Followers(v *store.View, op *store.VolumeOp) (out []*store.Task) {
	add := func(s *store.Service, slot int) {
		if !slices.ContainsFunc(out, func(t *store.Task) bool { return t.ServiceID == s.ID && (t.Slot == slot || single(s.Active().Mode)) }) {
			out = append(out, nextTask(s, slot))
		}
	}
	for _, finite := range []bool{false, true} {
		for _, name := range op.Volumes {
			for _, owner := range newOwners(v, op, name) {
				if s := v.ServiceByName(owner); s != nil && Finite(s) == finite {
					if slot, found := slotOf(s, name); found {
						add(s, slot)
					}
				}
			}
		}
	}
	for _, t := range Users(v, op.From, op.Volumes) {
		if follows(v, t) {
			add(v.Service(t.ServiceID), t.Slot)
		}
	}
	return out
}

// newOwners returns the sorted names of the services that own a volume after an operation.
func newOwners(v *store.View, op *store.VolumeOp, name string) (out []string) {
	for _, id := range []string{op.From, op.To} {
		if c := v.Volume(name, id); c != nil {
			out = append(out, c.Services...)
		}
	}
	// Restored data also belongs to a service that has none yet, or that is not deployed yet.
	if op.Service != "" && op.Action != store.MoveVolumes && owns(v, op.Service, name) {
		if !slices.ContainsFunc(v.VolumesNamed(name), func(c *store.Volume) bool { return slices.Contains(c.Services, op.Service) }) {
			out = append(out, op.Service)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// CheckSource returns an error if the volumes of a move cannot leave their node.
func CheckSource(v *store.View, op *store.VolumeOp) error {
	host := nodeName(v, op.From)
	if n := v.Node(op.From); n != nil && !n.Supports(capability.VolumeOps) {
		return conflict("node %s cannot move volumes, because its meshd has no access to the engine's files", host)
	}
	for _, name := range op.Volumes {
		switch c := v.Volume(name, op.From); {
		case c == nil:
			return notFound(name + " on node " + host)
		case c.Stale:
			return conflict("volume %s on node %s is an outdated copy", name, host)
		case c.Missing:
			return conflict("%s", Loss(c))
		case c.Remote:
			return conflict("volume %s is not on the disk of node %s", name, host)
		case kept.IsAnchor(name):
			return conflict(`volume %s stands for bind mounts on node %s, which meshd does not move: `+
				`stop the service, copy their files yourself, and run "meshctl volume release %[1]s"`, name, host)
		}
	}
	for _, t := range Users(v, op.From, op.Volumes) {
		s := v.Service(t.ServiceID)
		if follows(v, t) && spared(s, t) {
			return conflict("the update of service %s is paused, and a move would apply it to %s: roll it back or complete it", s.Spec.Name, taskName(v, t))
		}
		for _, name := range Written(v, t) {
			if s != nil && tasklife.Wanted(t) && slices.Contains(op.Volumes, name) && (global(s) || !slices.Contains(portable(v, t), name)) {
				return conflict("service %s has a volume of its own on each node, and writes to %s on node %s", s.Spec.Name, name, host)
			}
		}
	}
	return nil
}

// spared reports whether a task runs that an update had not reached when it failed.
func spared(s *store.Service, t *store.Task) bool {
	paused := s.Hold == nil && s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStatePaused
	return paused && t.Status.State == swarm.TaskStateRunning && t.SpecVersion != s.SpecVersion
}

// CheckTarget returns an error if the volumes of an operation cannot go to op.To, whatever their tasks need.
func CheckTarget(v *store.View, op *store.VolumeOp) error {
	n, host := v.Node(op.To), nodeName(v, op.To)
	switch {
	case n == nil:
		return conflict("node %s is not in the swarm", host)
	case !n.Supports(capability.VolumeOps):
		return conflict("node %s cannot receive volumes, because its meshd has no access to the engine's files", host)
	case op.To == op.From && op.Action == store.MoveVolumes:
		return conflict("volume %s is already on node %s", op.Volumes[0], host)
	case op.To == op.From:
		return nil
	}
	for _, name := range op.Volumes {
		c := v.Volume(name, op.To)
		if c == nil {
			continue
		}
		for _, owner := range c.Services {
			if op.Action == store.MoveVolumes || op.From != "" && owner != op.Service {
				return conflict("node %s has another volume %s, with the data of service %s", host, name, owner)
			}
		}
		for _, t := range Users(v, op.To, []string{name}) {
			if op.Action == store.MoveVolumes && tasklife.Started(t) && slices.Contains(Written(v, t), name) {
				return conflict("node %s has another volume %s, to which %s writes", host, name, taskName(v, t))
			}
		}
	}
	return nil
}
