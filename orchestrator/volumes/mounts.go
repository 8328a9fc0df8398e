package volumes

import (
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placeholder"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Writable returns the named volumes and the paths of the node that tasks write to. Their sources may be templates.
func Writable(template *swarm.TaskSpec) []mount.Mount {
	if template.ContainerSpec == nil {
		return nil
	}
	var out []mount.Mount
	for _, m := range template.ContainerSpec.Mounts {
		if (m.Type == mount.TypeVolume || m.Type == mount.TypeBind) && m.Source != "" && !m.ReadOnly {
			out = append(out, m)
		}
	}
	return out
}

// Exclusive returns the writable mounts that only one task may use at a time. Those are all of them if the service has one replica, or one
// on each node. Several replicas share their mounts on purpose, except for those with the slot in their name. A network file system
// is made for several writers, so a service that asks for start-first shares it, too.
func Exclusive(s *swarm.ServiceSpec) []mount.Mount {
	if s.Labels[label.Volume] == Shared || s.Mode.ReplicatedJob != nil || s.Mode.GlobalJob != nil {
		return nil
	}
	startsFirst := s.UpdateConfig != nil && s.UpdateConfig.Order == swarm.UpdateOrderStartFirst
	return slices.DeleteFunc(Writable(&s.TaskTemplate), func(m mount.Mount) bool {
		d := driverOf(m)
		return !single(s.Mode) && s.Mode.Global == nil && !PerSlot(m) || startsFirst && LocalDriver(m) && !OnOwnDisk(d.Name, d.Options)
	})
}

// Owned returns the volumes of a template that each belong to one slot of a service in a mode. OwnedBy adds what only the store knows.
func Owned(mode swarm.ServiceMode, template *swarm.TaskSpec) []mount.Mount {
	if mode.Replicated == nil && mode.ReplicatedJob == nil {
		return nil
	}
	return slices.DeleteFunc(Writable(template), func(m mount.Mount) bool {
		d := driverOf(m)
		return m.Type != mount.TypeVolume || !OnOwnDisk(d.Name, d.Options) || !single(mode) && !PerSlot(m) || mentions(m, ".Node", ".Task.ID", ".Task.Name")
	})
}

// namesOf returns the names of the volumes that belong to the slot of a task.
func namesOf(s *store.Service, template *swarm.TaskSpec, slot int) []string {
	return expandAll(s, OwnedBy(s, template), slot)
}

// expandAll returns the names that the sources of mounts have in a slot.
func expandAll(s *store.Service, mounts []mount.Mount, slot int) (out []string) {
	var v placeholder.Values
	v.Service.ID, v.Service.Name, v.Service.Labels, v.Task.Slot = s.ID, s.Spec.Name, s.Spec.Labels, strconv.Itoa(slot)
	for _, m := range mounts {
		if slot == 0 && PerSlot(m) {
			continue // in the first slot of a job, the template yields the ID of the node
		}
		// A node rejects the task if the template fails or the name is too long.
		if name, err := placeholder.Expand(m.Source, v); err == nil && name != "" && len(name) <= protocol.MaxName {
			out = append(out, name)
		}
	}
	return out
}

// LocalDriver reports whether a mount is a volume of the engine's own driver.
func LocalDriver(m mount.Mount) bool { return m.Type == mount.TypeVolume && isLocal(driverOf(m).Name) }

func isLocal(driver string) bool { return driver == "" || driver == "local" }

func driverOf(m mount.Mount) mount.Driver {
	if o := m.VolumeOptions; o != nil && o.DriverConfig != nil {
		return *o.DriverConfig
	}
	return mount.Driver{}
}

// OnOwnDisk reports whether a volume with a driver and its options keeps its data on the node's own disk. Unknown file systems count as
// such, because a task that waits does less harm than one that starts without its data.
func OnOwnDisk(driver string, options map[string]string) bool {
	elsewhere := []string{"nfs", "cifs", "smb", "ceph", "glusterfs", "fuse.", "davfs", "lustre", "gfs2", "ocfs2", "9p", "virtiofs", "tmpfs", "ramfs"}
	return isLocal(driver) && !strings.Contains(options["o"], "addr=") &&
		!slices.ContainsFunc(elsewhere, func(prefix string) bool { return strings.HasPrefix(options["type"], prefix) })
}

// Anonymous reports whether a name is one that the engine generates.
func Anonymous(name string) bool {
	return len(name) == 64 && strings.Trim(name, "0123456789abcdef") == ""
}

// single reports whether a service has one replica at most.
func single(m swarm.ServiceMode) bool {
	one := func(n *uint64) bool { return n == nil || *n <= 1 }
	if j := m.ReplicatedJob; j != nil {
		return one(j.TotalCompletions) && one(j.MaxConcurrent)
	}
	return m.Replicated != nil && one(m.Replicated.Replicas)
}

// Single reports whether a service has one replica at most.
func Single(s *store.Service) bool { return single(s.Active().Mode) }

// PerSlot reports whether the source of a mount is a template that uses the task's slot.
func PerSlot(m mount.Mount) bool { return mentions(m, ".Slot") }

// mentions reports whether the source of a mount is a template with one of the fields.
func mentions(m mount.Mount, fields ...string) bool {
	_, template, _ := strings.Cut(m.Source, "{{")
	return slices.ContainsFunc(fields, func(field string) bool { return strings.Contains(template, field) })
}
