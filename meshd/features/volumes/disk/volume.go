package disk

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/volume"

	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Volume is a directory with the data of a volume.
type Volume struct {
	Name, Dir string
	storage.VolumeSpec
	// UID and GID are the IDs that the root of containers has on the host. They are zero without userns-remap.
	UID, GID int
	// home is the engine's directory for the volume, which is removed with it.
	home string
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
	if v.storedID() == staleID && empty(v.Dir) {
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
	v := Volume{
		Name: name, Dir: found.Mountpoint, home: filepath.Dir(found.Mountpoint),
		VolumeSpec: storage.VolumeSpec{Labels: found.Labels, Options: found.Options},
	}
	if err := v.Check(name); err != nil {
		return Volume{}, err
	}
	if volumes, err := filepath.EvalSymlinks(filepath.Dir(v.home)); err == nil {
		v.home = filepath.Join(volumes, name)
		v.Dir = filepath.Join(v.home, filepath.Base(v.Dir))
	}
	if v.Bound() {
		v.Dir = filepath.Clean(v.Options["device"])
	}
	if resolved, err := filepath.EvalSymlinks(v.Dir); err == nil {
		v.Dir = resolved
	}
	_, v.UID, v.GID, err = n.cfg.Engine.DataRoot(ctx)
	return v, err
}

// Users returns the containers that mount a volume.
func (n *Node) Users(ctx context.Context, name string) ([]storage.VolumeUser, error) {
	v, err := n.locate(ctx, name)
	if err != nil {
		return nil, err
	}
	return n.cfg.Engine.VolumeUsers(ctx, name, v.Dir)
}

// checkIdle returns a conflict if a container runs with a volume.
func (n *Node) checkIdle(ctx context.Context, v Volume) error {
	return n.checkStopped(ctx, v, func(storage.VolumeUser) bool { return true })
}

// checkStopped is like checkIdle, for the containers that count.
func (n *Node) checkStopped(ctx context.Context, v Volume, counts func(storage.VolumeUser) bool) error {
	users, err := n.cfg.Engine.VolumeUsers(ctx, v.Name, v.Dir)
	if i := slices.IndexFunc(users, func(u storage.VolumeUser) bool { return u.Running && counts(u) }); i >= 0 {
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

// Engine is the node's Docker Engine. Its errors have the classes of errdefs.
type Engine interface {
	// DataRoot returns the engine's data directory, and the IDs that the root of its containers has on the host.
	DataRoot(ctx context.Context) (dir string, uid, gid int, err error)
	InspectVolume(ctx context.Context, name string) (volume.Volume, error)
	// CreateVolume creates a volume of the engine's own driver.
	CreateVolume(ctx context.Context, name string, spec storage.VolumeSpec) error
	// RemoveVolume removes a volume, and the containers of tasks that have it and do not run. It returns a conflict if other containers have
	// it.
	RemoveVolume(ctx context.Context, name string) error
	// VolumeUsers returns the containers that mount a volume, or its directory or a part of that.
	VolumeUsers(ctx context.Context, name, dir string) ([]storage.VolumeUser, error)
}
