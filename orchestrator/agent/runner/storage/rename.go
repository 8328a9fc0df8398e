package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/durable"
)

// HasData reports whether a path is a file, or a directory with entries.
func HasData(path string) bool {
	dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return !errors.Is(err, io.EOF)
}

// Rename gives the data of a volume to another one, which it creates with labels unless it exists and is empty. The engine cannot rename
// volumes, so their directories change places. A running container keeps its data, since a mount follows the directory. A second call
// does nothing.
func (st *Store) Rename(ctx context.Context, from, to string, labels map[string]string) error {
	source, err := st.InspectVolume(ctx, from)
	if err = cmp.Or(err, st.CheckRename(ctx, from, to)); err != nil {
		return err
	}
	target, err := st.InspectVolume(ctx, to)
	if errdefs.IsNotFound(err) {
		err = st.CreateVolume(ctx, to, VolumeSpec{Labels: labels})
		if err == nil {
			target, err = st.InspectVolume(ctx, to)
		}
	} else if !HasData(source.Mountpoint) {
		return err
	}
	if err != nil {
		return err
	}
	return exchange(source.Mountpoint, target.Mountpoint)
}

// exchange lets two directories change places.
func exchange(from, to string) error {
	if err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_EXCHANGE); err != nil {
		return fmt.Errorf("move the data in %s to %s: %w", from, to, err)
	}
	return cmp.Or(durable.SyncDir(filepath.Dir(from)), durable.SyncDir(filepath.Dir(to)))
}

// CheckRename returns an error if Rename cannot reach the data, or would hide other data.
func (st *Store) CheckRename(ctx context.Context, from, to string) error {
	source, err := st.InspectVolume(ctx, from)
	if _, unseen := os.Stat(source.Mountpoint); unseen != nil || source.Driver != "local" || len(source.Options) > 0 {
		return cmp.Or(err, fmt.Errorf("meshd cannot reach the data of volume %s: name that volume in the project, as an external one", from))
	}
	switch target, err := st.InspectVolume(ctx, to); {
	case errdefs.IsNotFound(err):
		return nil
	case err == nil && HasData(source.Mountpoint) && (len(target.Options) > 0 || HasData(target.Mountpoint)):
		return fmt.Errorf("the container's present data is in volume %s, and volume %s has earlier data for the same path: export and remove the latter", from, to)
	default:
		return err
	}
}
