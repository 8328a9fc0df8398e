package importer

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// dataMounts returns the writable mounts whose data outlives a task. The old and the new task must not use them at the same time.
func dataMounts(spec swarm.ServiceSpec) []mount.Mount {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Mounts), func(m mount.Mount) bool {
		switch {
		case m.Source == "" || m.ReadOnly:
			return true
		case m.Type == mount.TypeVolume:
			return false
		}
		return m.Type != mount.TypeBind || isSystemPath(m.Source)
	})
}

// isSystemPath reports whether a host path holds system state, not application data: kernel file systems, runtime files such as the
// engine's socket, or the time zone.
func isSystemPath(path string) bool {
	return below(path, "/proc", "/sys", "/dev", "/run", "/var/run", "/etc/localtime", "/etc/timezone")
}

// onEveryMachine reports whether a path exists on every machine, so that a service that only reads it can run anywhere. Monitoring
// and logging agents mount such paths.
func onEveryMachine(path string) bool {
	return path == "/" || isSystemPath(path) || below(path, "/var/lib/docker", "/var/log", "/lib/modules", "/usr", "/etc/hostname", "/etc/os-release", "/etc/passwd", "/etc/group", "/etc/ssl")
}

func below(path string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") })
}

// localMounts returns the mounts whose data is local to a node, including read-only ones.
func localMounts(spec swarm.ServiceSpec) []mount.Mount {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Mounts), func(m mount.Mount) bool {
		switch {
		case m.Source == "":
			return true
		case m.Type == mount.TypeVolume:
			return remote(m)
		case m.Type == mount.TypeBind && m.ReadOnly:
			return onEveryMachine(m.Source)
		}
		return m.Type != mount.TypeBind || isSystemPath(m.Source)
	})
}

// remote reports whether a volume's data is reachable from every node, because it uses a non-local driver or a network file system.
func remote(m mount.Mount) bool {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
		return false
	}
	d := m.VolumeOptions.DriverConfig
	if d.Name != "" && d.Name != "local" {
		return true
	}
	kind := d.Options["type"]
	return strings.HasPrefix(kind, "nfs") || kind == "cifs" || kind == "ceph" || kind == "glusterfs"
}

// lostSlot returns the highest slot of a service if the names of its data depend on the slot, and the new service would not have that slot.
// Otherwise it returns zero. Scaling down in Swarm leaves gaps, but a new service counts from one.
func (s Service) lostSlot() (highest int) {
	for slot := range s.slots {
		highest = max(highest, slot)
	}
	r := s.Spec.Mode.Replicated
	perSlot := slices.ContainsFunc(dataMounts(s.Spec), func(m mount.Mount) bool { return strings.Contains(m.Source, ".Task.Slot") })
	if !perSlot || r == nil || r.Replicas == nil || uint64(highest) <= *r.Replicas {
		return 0
	}
	return highest
}
