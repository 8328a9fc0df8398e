package storage

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// VolumeSpec is what a volume is created with.
type VolumeSpec struct {
	Labels  map[string]string `json:",omitempty"`
	Options map[string]string `json:",omitempty"`
}

// SpecOf returns what the engine would create the volume of a mount with.
func SpecOf(m mount.Mount) (s VolumeSpec) {
	if o := m.VolumeOptions; o != nil {
		s.Labels = o.Labels
		if o.DriverConfig != nil {
			s.Options = o.DriverConfig.Options
		}
	}
	return s
}

// Bound reports whether the volume stands for a directory of the node.
func (s VolumeSpec) Bound() bool {
	flags := strings.Split(s.Options["o"], ",")
	return filepath.IsAbs(s.Options["device"]) && (slices.Contains(flags, "bind") || slices.Contains(flags, "rbind"))
}

// Mounted reports whether the volume has other options than a quota, so that its data is not in the engine's directory.
func (s VolumeSpec) Mounted() bool {
	return len(s.Options) > 1 || len(s.Options) == 1 && s.Options["size"] == ""
}

// Check returns an error unless the data of such a volume is in a directory of the node.
func (s VolumeSpec) Check(name string) error {
	if s.Mounted() && !s.Bound() {
		return rpc.Errorf(errdefs.ErrNotImplemented,
			"volume %s is a file system of its own (type %q), which meshd does not copy; use the tools of that storage", name, s.Options["type"])
	}
	return nil
}

// VolumeUser is a container that mounts a volume. TaskID is empty if it was started by hand. A paused one is also Running.
type VolumeUser struct {
	ID, Name, TaskID        string
	Running, Paused, Writes bool
	// Bound says that it mounts only the directory, and not the volume by its name.
	Bound bool
}
