package storage

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// A task of a project in place has plain bind mounts. Each writable directory is also a volume that nothing mounts. That gives it a name
// for backups, and a mark.

// DeclareDirectories creates the missing volumes for directories.
func (st *Store) DeclareDirectories(ctx context.Context, all []mount.Mount) error {
	for _, m := range all {
		_, err := st.InspectVolume(ctx, m.Source)
		if errdefs.IsNotFound(err) {
			err = st.CreateVolume(ctx, m.Source, SpecOf(m))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// standsFor reports whether a volume with a directory stands for a bind mount of a container.
func standsFor(name, dir string, c container.Summary, m container.MountPoint) bool {
	if m.Type != mount.TypeBind || !m.RW || !kept.IsDirectory(c.Labels[store.StackLabel], name) {
		return false
	}
	resolved, _ := filepath.EvalSymlinks(m.Source) // a missing path may still be equal
	return m.Source == dir || resolved != "" && resolved == dir
}

// DirectoryUser returns the name of a container that runs with the directory for which a volume stands or that it has adopted, or "".
// The engine cannot tell.
func (st *Store) DirectoryUser(ctx context.Context, name string) string {
	v, err := st.InspectVolume(ctx, name)
	if _, adopts := kept.Parse(name); err != nil || !adopts && !kept.IsDirectory(v.Labels[store.StackLabel], name) {
		return ""
	}
	users, _ := st.VolumeUsers(ctx, name, v.Options["device"]) // the engine's next error says more
	if i := slices.IndexFunc(users, func(u VolumeUser) bool { return u.Running && !u.Bound }); i >= 0 {
		return users[i].Name
	}
	return ""
}

// ReplacedDirectory implements agent.Writers.
func (st *Store) ReplacedDirectory(id string) string {
	p := st.process(id)
	if !p.lives() {
		return ""
	}
	for _, at := range writableMounts(p.PID) {
		i := slices.IndexFunc(p.Mounts, func(m container.MountPoint) bool { return m.Type == mount.TypeBind && m.Destination == at.Mountpoint })
		if i < 0 {
			continue
		}
		inside := identify(fmt.Sprintf("/proc/%d/root%s/.", p.PID, at.Mountpoint)) // zero for a file
		if inside != (fileID{}) && inside != identify(p.Mounts[i].Source) {
			return p.Mounts[i].Source
		}
	}
	return ""
}
