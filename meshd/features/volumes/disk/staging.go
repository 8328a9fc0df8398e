package disk

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// scratchPrefix begins the names of temporary directories beside those of operations.
const scratchPrefix = "scratch-"

var errEnded = errdefs.ErrFailedPrecondition.WithMessage("the operation has already ended on this node")

// area returns the directory for staging copies, which may not exist yet. They can be renamed into volumes only within one mount. It
// avoids the directory of the volumes if it can, because the engine takes everything there for a volume when it starts.
func (n *Node) area(ctx context.Context) (Volume, error) {
	root, uid, gid, err := n.cfg.Engine.DataRoot(ctx)
	if err != nil {
		return Volume{}, err
	}
	volumes, err := filepath.EvalSymlinks(filepath.Join(root, "volumes"))
	if err != nil {
		return Volume{}, rpc.Errorf(errdefs.ErrFailedPrecondition, "meshd cannot see the volumes of the engine: %v", err)
	}
	area := Volume{Dir: filepath.Join(filepath.Dir(volumes), "meshd-staging"), UID: uid, GID: gid}
	if !sameMount(volumes, filepath.Dir(volumes)) {
		area.Dir = filepath.Join(volumes, ".meshd-staging") // no valid name, so no task can mount it
	}
	return area, nil
}

// sameMount reports whether entries can be renamed from one directory to the other. The device tells subvolumes of btrfs apart.
func sameMount(a, b string) bool {
	var x, y unix.Statx_t
	return unix.Statx(unix.AT_FDCWD, a, 0, unix.STATX_MNT_ID, &x) == nil && unix.Statx(unix.AT_FDCWD, b, 0, unix.STATX_MNT_ID, &y) == nil &&
		x.Mnt_id == y.Mnt_id && x.Dev_major == y.Dev_major && x.Dev_minor == y.Dev_minor
}

// staged returns the staging copy of a volume, which may not exist.
func (n *Node) staged(ctx context.Context, op, name string) (Volume, error) {
	v, err := n.area(ctx)
	if err != nil {
		return v, err
	}
	v.Name, v.home = name, filepath.Join(v.Dir, op, name)
	v.Dir = filepath.Join(v.home, "data")
	return v, nil
}

// awaited reports whether another operation than op has a staging copy for a volume. Its name then has to stay in the engine.
func (n *Node) awaited(ctx context.Context, op, name string) (bool, error) {
	for other, r := range n.journal.read().Operations {
		if other == op || r.Phase != staging {
			continue
		}
		if v, err := n.staged(ctx, other, name); err != nil || inode(v.Dir) != 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// create makes the directory of a volume as the engine does, unless it exists.
func (v Volume) create() error {
	if inode(v.Dir) != 0 {
		return nil
	}
	if err := os.MkdirAll(v.Dir, 0o700); err != nil {
		return err
	}
	if v.UID != 0 || v.GID != 0 {
		if err := os.Chown(v.Dir, v.UID, v.GID); err != nil {
			return err
		}
	}
	return os.Chmod(v.Dir, 0o755)
}

// inode returns the number of a file's inode, or zero if there is no such file.
func inode(path string) uint64 {
	var s unix.Stat_t
	if unix.Lstat(path, &s) != nil {
		return 0
	}
	return s.Ino
}

// unready records that staging copies are about to change, and must not be installed.
func (n *Node) unready(op string, names ...string) error {
	if r, known := n.journal.read().Operations[op]; known && len(r.Ready) == 0 {
		return nil
	}
	return n.journal.save(op, func(r *record) { r.Ready = without(r.Ready, names...) })
}

// Fill calls write with an empty staging copy of a volume, whose parent directory is private, too. If that returns nil, the copy is
// synced and ready for Client.Install. need may be zero if it is unknown. Fill does nothing if the operation has installed its volumes.
func (n *Node) Fill(ctx context.Context, op, name string, need Size, write func(context.Context, Volume) error) error {
	return n.fill(ctx, op, name, false, func(ctx context.Context, v Volume) error {
		err := withRoom(ctx, v.home, need, func(ctx context.Context) error { return write(ctx, v) })
		if err != nil {
			return errors.Join(err, os.RemoveAll(v.home))
		}
		return nil
	})
}

// Resume is like Fill, but write gets what earlier attempts have left, and must verify that. It does nothing if one of them has succeeded.
func (n *Node) Resume(ctx context.Context, op, name string, need Size, write func(context.Context, Volume) error) error {
	return n.fill(ctx, op, name, true, func(ctx context.Context, v Volume) error {
		has, _, err := Measure(ctx, v.Dir)
		if err != nil {
			return err
		}
		return withRoom(ctx, v.home, Size{need.Bytes - has.Bytes, need.Files - has.Files}, func(ctx context.Context) error { return write(ctx, v) })
	})
}

func (n *Node) fill(ctx context.Context, op, name string, resume bool, write func(context.Context, Volume) error) error {
	if err := checkNames(op, name); err != nil {
		return err
	}
	return n.hold(ctx, op, func(ctx context.Context, _ *job) error {
		switch n.journal.record(op).Phase {
		case ended:
			return errEnded
		case installing, installed:
			return nil
		case staging:
		}
		v, err := n.staged(ctx, op, name)
		if err == nil && (!resume || inode(v.Dir) == 0) {
			v, err = n.restage(ctx, op, name)
		}
		if _, done := n.journal.record(op).Ready[name]; done || err != nil {
			return err
		}
		if err := write(ctx, v); err != nil {
			return err
		}
		if err := syncDisk(v.Dir); err != nil {
			return err
		}
		return n.journal.save(op, func(r *record) { r.Ready = with(r.Ready, name, ready{Inode: inode(v.Dir)}) })
	})
}

// restage returns an empty staging copy. It fails early for a volume that cannot be replaced.
func (n *Node) restage(ctx context.Context, op, name string) (Volume, error) {
	if _, err := n.locate(ctx, name); err != nil && !errdefs.IsNotFound(err) {
		return Volume{}, err
	}
	v, err := n.staged(ctx, op, name)
	if err != nil {
		return v, err
	}
	if err := n.unready(op, name); err != nil {
		return v, err
	}
	if err := os.RemoveAll(v.home); err != nil {
		return v, err
	}
	return v, v.create()
}

// Scratch calls use with a temporary directory on the disk of the volumes. Like Fill, it protects the disk's reserve.
func (n *Node) Scratch(ctx context.Context, need Size, use func(ctx context.Context, dir string) error) error {
	name := scratchPrefix + rand.Text()
	return n.hold(ctx, name, func(ctx context.Context, _ *job) error {
		area, err := n.area(ctx)
		if err != nil {
			return err
		}
		dir := filepath.Join(area.Dir, name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		defer os.RemoveAll(dir) // sweep tries again
		return withRoom(ctx, dir, need, func(ctx context.Context) error { return use(ctx, dir) })
	})
}

// syncDisk makes everything on the file system of a directory durable.
func syncDisk(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Syncfs(int(f.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", dir, err)
	}
	return nil
}
