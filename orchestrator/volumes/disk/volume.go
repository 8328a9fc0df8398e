package disk

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Engine is the node's Docker Engine. Its errors have the classes of errdefs.
type Engine interface {
	// DataRoot returns the engine's data directory, and the IDs that the root of its containers has on the host.
	DataRoot(ctx context.Context) (dir string, uid, gid int, err error)
	InspectVolume(ctx context.Context, name string) (volume.Volume, error)
	// CreateVolume creates a volume of the engine's own driver.
	CreateVolume(ctx context.Context, name string, spec Spec) error
	// RemoveVolume removes a volume, and the containers of tasks that have it and do not run. It returns a conflict if other containers have it.
	RemoveVolume(ctx context.Context, name string) error
	// VolumeUsers returns the containers that mount a volume, or its directory or a part of that.
	VolumeUsers(ctx context.Context, name, dir string) ([]User, error)
}

// Spec is what a volume is created with.
type Spec struct {
	Labels  map[string]string `json:",omitempty"`
	Options map[string]string `json:",omitempty"`
}

// SpecOf returns what the engine would create the volume of a mount with.
func SpecOf(m mount.Mount) (s Spec) {
	if o := m.VolumeOptions; o != nil {
		if s.Labels = o.Labels; o.DriverConfig != nil {
			s.Options = o.DriverConfig.Options
		}
	}
	return s
}

// bound reports whether the volume stands for a directory of the node.
func (s Spec) bound() bool {
	flags := strings.Split(s.Options["o"], ",")
	return filepath.IsAbs(s.Options["device"]) && (slices.Contains(flags, "bind") || slices.Contains(flags, "rbind"))
}

// mounted reports whether the volume has other options than a quota, so that its data is not in the engine's directory.
func (s Spec) mounted() bool {
	return len(s.Options) > 1 || len(s.Options) == 1 && s.Options["size"] == ""
}

// check returns an error unless the data of such a volume is in a directory of the node.
func (s Spec) check(name string) error {
	if s.mounted() && !s.bound() {
		return rpc.Errorf(errdefs.ErrNotImplemented, "volume %s is a file system of its own (type %q), which meshd does not copy; use the tools of that storage", name, s.Options["type"])
	}
	return nil
}

// Volume is a directory with the data of a volume.
type Volume struct {
	Name, Dir string
	Spec
	// UID and GID are the IDs that the root of containers has on the host. They are zero without userns-remap.
	UID, GID int
	// home is the engine's directory for the volume, which is removed with it.
	home string
}

// User is a container that mounts a volume. TaskID is empty if it was started by hand. A paused one is also Running.
type User struct {
	ID, Name, TaskID        string
	Running, Paused, Writes bool
	// Bound says that it mounts only the directory, and not the volume by its name.
	Bound bool
}

// Open returns a volume for reading.
func (n *Node) Open(ctx context.Context, name string) (Volume, error) {
	if err := n.journal.checkWhole(name); err != nil {
		return Volume{}, err
	}
	v, err := n.locate(ctx, name)
	if err != nil {
		return v, err
	}
	if _, err := os.Stat(v.Dir); err != nil {
		return v, rpc.Errorf(errdefs.ErrFailedPrecondition, "meshd cannot see the data of volume %s: %v", name, err)
	}
	if v.storedMark() == staleMark && empty(v.Dir) {
		return v, rpc.Errorf(errdefs.ErrNotFound, "the data of volume %s has moved to another node", name)
	}
	return v, nil
}

// locate returns a volume, whose directory may be missing.
func (n *Node) locate(ctx context.Context, name string) (Volume, error) {
	if err := checkNames(name); err != nil {
		return Volume{}, err
	}
	found, err := n.cfg.Engine.InspectVolume(ctx, name)
	if err != nil {
		return Volume{}, err
	}
	if found.Driver != "local" {
		return Volume{}, rpc.Errorf(errdefs.ErrNotImplemented, "volume %s belongs to the plugin %s, whose data meshd does not copy; use the tools of that storage", name, found.Driver)
	}
	v := Volume{Name: name, Dir: found.Mountpoint, Spec: Spec{found.Labels, found.Options}, home: filepath.Dir(found.Mountpoint)}
	if err := v.check(name); err != nil {
		return Volume{}, err
	}
	if volumes, err := filepath.EvalSymlinks(filepath.Dir(v.home)); err == nil {
		v.home = filepath.Join(volumes, name)
		v.Dir = filepath.Join(v.home, filepath.Base(v.Dir))
	}
	if v.bound() {
		v.Dir = filepath.Clean(v.Options["device"])
	}
	if resolved, err := filepath.EvalSymlinks(v.Dir); err == nil {
		v.Dir = resolved
	}
	_, v.UID, v.GID, err = n.cfg.Engine.DataRoot(ctx)
	return v, err
}

// Users returns the containers that mount a volume.
func (n *Node) Users(ctx context.Context, name string) ([]User, error) {
	v, err := n.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	return n.cfg.Engine.VolumeUsers(ctx, name, v.Dir)
}

// checkIdle returns a conflict if a container runs with a volume.
func (n *Node) checkIdle(ctx context.Context, v Volume) error {
	return n.checkStopped(ctx, v, func(User) bool { return true })
}

// checkStopped is like checkIdle, for the containers that count.
func (n *Node) checkStopped(ctx context.Context, v Volume, counts func(User) bool) error {
	users, err := n.cfg.Engine.VolumeUsers(ctx, v.Name, v.Dir)
	if i := slices.IndexFunc(users, func(u User) bool { return u.Running && counts(u) }); i >= 0 {
		return rpc.Errorf(errdefs.ErrConflict, "container %s is running with volume %s; stop it", users[i].Name, v.Name)
	}
	return err
}

// checkNames returns an error unless the names of volumes and the IDs of operations are safe as names of files.
func checkNames(names ...string) error {
	for _, name := range names {
		if !(protocol.Volume{Name: name}).Valid() {
			return rpc.Errorf(errdefs.ErrInvalidArgument, "invalid name %.100q", name)
		}
	}
	return nil
}

// empty reports whether a directory is known to be missing or to have no entries.
func empty(dir string) bool {
	f, err := os.Open(dir)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	return errors.Is(err, io.EOF)
}
