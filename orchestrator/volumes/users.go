package volumes

import (
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Mounted returns the names of the volumes of a task that outlive it and are on the node's own disk.
func Mounted(v *store.View, t *store.Task) []string {
	return mounted(v, t, func(mount.Mount) bool { return true })
}

// Written is like Mounted, without the volumes that the task only reads.
func Written(v *store.View, t *store.Task) []string {
	return mounted(v, t, func(m mount.Mount) bool { return !m.ReadOnly })
}

// portable is like Mounted, without the volumes that have another name on each node.
func portable(v *store.View, t *store.Task) []string {
	return mounted(v, t, func(m mount.Mount) bool { return !mentions(m, ".Node") && (t.Slot > 0 || !PerSlot(m)) })
}

func mounted(v *store.View, t *store.Task, include func(mount.Mount) bool) (out []string) {
	template := TemplateOf(v, t)
	if template == nil || template.ContainerSpec == nil {
		return nil
	}
	for _, m := range template.ContainerSpec.Mounts {
		if !lasting(m) || !include(m) {
			continue
		}
		if name, err := placeholder.Expand(m.Source, valuesOf(v, t)); err == nil && name != "" && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

// HasAny reports whether Mounted may return names for the tasks of a template.
func HasAny(template *swarm.TaskSpec) bool {
	return template.ContainerSpec != nil && slices.ContainsFunc(template.ContainerSpec.Mounts, lasting)
}

// Has is HasAny for the newest version of a service, with its kept volumes.
func Has(s *store.Service) bool { return len(s.Data.Kept) > 0 || HasAny(&s.Spec.TaskTemplate) }

func lasting(m mount.Mount) bool {
	d := driverOf(m)
	return m.Type == mount.TypeVolume && m.Source != "" && OnOwnDisk(d.Name, d.Options) && !mentions(m, ".Task.ID", ".Task.Name")
}

// valuesOf returns the values that the name of a lasting volume can contain.
func valuesOf(v *store.View, t *store.Task) (out placeholder.Values) {
	out.Service.ID, out.Node.ID, out.Task.Slot = t.ServiceID, t.NodeID, t.NodeID
	if s := v.Service(t.ServiceID); s != nil {
		out.Service.Name, out.Service.Labels = s.Spec.Name, s.Active().Labels
	}
	if n := v.Node(t.NodeID); n != nil {
		out.Node.Hostname, out.Node.Platform = n.Hostname(), n.Description.Platform
	}
	if t.Slot != 0 {
		out.Task.Slot = strconv.Itoa(t.Slot)
	}
	return out
}

// Users returns the tasks on a node that mount one of the volumes and have not ended, sorted by ID.
func Users(v *store.View, nodeID string, names []string) []*store.Task {
	if nodeID == "" {
		return nil
	}
	return slices.DeleteFunc(v.TasksOnNode(nodeID), func(t *store.Task) bool { return tasklife.Ended(t) || !overlap(Mounted(v, t), names) })
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(name string) bool { return slices.Contains(b, name) })
}

// On returns a task as if it were on a node.
func On(t *store.Task, nodeID string) *store.Task {
	there := *t
	there.NodeID = nodeID
	return &there
}

// SlotVolumes returns the volumes of the slot of a service that has the named one, or nil if there is none. The slot need not be in use.
func SlotVolumes(s *store.Service, name string) []string {
	if slot, found := slotOf(s, name); found {
		return namesOf(s, &s.Active().TaskTemplate, slot)
	}
	return nil
}

// slotOf returns the number of the slot that has a volume. It tries the numbers within the name, and the first slots.
func slotOf(s *store.Service, name string) (slot int, found bool) {
	const digits = 6
	has := func(slot int) bool { return slices.Contains(namesOf(s, &s.Active().TaskTemplate, slot), name) }
	if has(1) {
		return 1, true
	}
	for end := len(name); end > 0; end-- {
		for start := max(0, end-digits); start < end; start++ {
			if slot, err := strconv.Atoi(name[start:end]); err == nil && slot > 1 && has(slot) {
				return slot, true
			}
		}
	}
	for slot := 2; slot < 10; slot++ {
		if has(slot) {
			return slot, true
		}
	}
	return 0, false
}

// nextTask returns a task like the next one in a slot. It is not stored.
func nextTask(s *store.Service, slot int) *store.Task {
	t := &store.Task{Task: swarm.Task{ServiceID: s.ID, Slot: slot}, SpecVersion: s.SpecVersion}
	if s.Active() != &s.Spec {
		t.SpecVersion = s.Hold.Serving
	}
	return t
}

// Finite reports whether the tasks of a service run to completion.
func Finite(s *store.Service) bool {
	return tasklife.IsJob(s.Spec.Mode) || label.IsOn(s.Spec.Labels[label.Once])
}

func global(s *store.Service) bool { return s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil }

// taskName returns how messages call a task, such as "task db.1".
func taskName(v *store.View, t *store.Task) string {
	switch s := v.Service(t.ServiceID); {
	case s == nil:
		return "task " + t.ID
	case t.Slot == 0:
		return "a task of " + s.Spec.Name
	default:
		return "task " + s.Spec.Name + "." + strconv.Itoa(t.Slot)
	}
}

// nodeName returns the hostname of a node, or its ID if it was removed.
func nodeName(v *store.View, id string) string {
	if n := v.Node(id); n != nil {
		return n.Hostname()
	}
	return id
}
