package storage

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// adoption records that a kept volume has taken the directory of an anonymous one. The engine goes on listing the latter for the container.
type adoption struct {
	Name string
	// Inode is that of the directory. It shows whether the exchange has happened.
	Inode uint64
}

func (st *Store) adoptionFile(anonymous string) string {
	return filepath.Join(st.AdoptionDir, anonymous)
}

// adoptionOf returns the record of a mount, or zero if it has none.
func (st *Store) adoptionOf(m container.MountPoint) (a adoption) {
	if volumes.Anonymous(m.Name) {
		_ = durable.ReadJSON(st.adoptionFile(m.Name), &a) // most have no file
	}
	return a
}

// actual returns the mounts of a container with the volumes that have their data.
func (st *Store) actual(mounts []container.MountPoint) []container.MountPoint {
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		if name := st.adoptionOf(m).Name; name != "" {
			mounts[i].Name, mounts[i].Source = name, filepath.Join(m.Source, "../..", name, filepath.Base(m.Source))
		}
	}
	return mounts
}

// adopt gives the directory of an anonymous volume to a kept one, even while its container runs. Earlier data with that name is set aside.
// It can be repeated.
func (st *Store) adopt(ctx context.Context, m container.MountPoint, name string, labels map[string]string) error {
	inode := identify(m.Source)[2]
	a := st.adoptionOf(m)
	if a.Name == "" {
		a = adoption{name, inode}
		if err := cmp.Or(os.MkdirAll(st.AdoptionDir, 0o700), durable.WriteJSON(st.adoptionFile(m.Name), a)); err != nil {
			return err
		}
	}
	if a.Inode != inode {
		return nil
	}
	v, err := st.InspectVolume(ctx, name)
	switch {
	case errdefs.IsNotFound(err):
		err = st.CreateVolume(ctx, name, VolumeSpec{Labels: labels})
		if err == nil {
			v, err = st.InspectVolume(ctx, name)
		}
	case err == nil && HasData(v.Mountpoint) && !onTrial(v):
		former := name + ".old-" + time.Now().UTC().Format("20060102-150405")
		st.Log.Warn("earlier data of a kept volume set aside", "volume", former)
		err = st.Rename(ctx, name, former, labels)
	}
	if err != nil {
		return err
	}
	return exchange(m.Source, v.Mountpoint)
}

// visible reports whether meshd can see the directory of a volume. It may run in a container without the engine's files.
func visible(dir string) bool {
	_, err := os.Stat(dir)
	return !errors.Is(err, fs.ErrNotExist)
}
