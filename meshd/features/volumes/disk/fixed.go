package disk

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/sys/mountinfo"

	"github.com/meshd/meshd/meshd/features/volumes/mirror"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// fixed reports whether the directory of a volume has to stay where it is: it is bound, has a quota, or the administrator has linked or
// mounted another disk there. Data is then copied out of and into it, instead of renamed.
func (v Volume) fixed() bool {
	return len(v.Options) > 0 || filepath.Dir(v.Dir) != v.home || inode(v.Dir) != 0 && !sameMount(v.Dir, filepath.Dir(v.home))
}

// external reports whether the directory of a volume is the administrator's, and not the engine's.
func (v Volume) external() bool { return v.Bound() || v.fixed() && len(v.Options) == 0 }

// former returns the directory for a copy of the former data.
func (x exchange) former() string { return filepath.Join(x.staged.home, "former") }

// spent returns the name of the staging copy after it was copied into the volume.
func (x exchange) spent() string { return filepath.Join(x.staged.home, "spent") }

// prepareOverwrite copies the former data, and checks that the new data fits.
func (x exchange) prepareOverwrite(ctx context.Context, report func(Progress)) error {
	if inode(x.live.Dir) == 0 {
		return rpc.Errorf(errdefs.ErrFailedPrecondition, "volume %s is bound to the directory %s, which does not exist on the node; create it", x.live.Name, x.live.Dir)
	}
	has, err := x.copyFormer(ctx, report)
	if err != nil {
		return err
	}
	need, _, err := measure(ctx, x.staged.Dir, report)
	if err != nil {
		return err
	}
	if err := checkRoom(x.live.Dir, Size{need.Bytes - has.Bytes, need.Files - has.Files}); err != nil {
		return err
	}
	if err := x.rehearse(ctx, report); err != nil {
		return rpc.Errorf(errdefs.ErrFailedPrecondition, "the directory %s cannot store the new data of volume %s: %v", x.live.Dir, x.live.Name, err)
	}
	return nil
}

// rehearse writes an empty sample of each kind of file to the volume, and removes them again. Its file system may be read-only, or lack
// owners or extended attributes. The install could then neither be completed nor undone.
func (x exchange) rehearse(ctx context.Context, report func(Progress)) error {
	dir := filepath.Join(x.live.Dir, ".meshd-trial-"+rand.Text())
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	w, err := mirror.NewWriter(dir, mirror.Shift{})
	if err != nil {
		return err
	}
	defer w.Close()
	tried, seen := map[string]bool{}, int64(0)
	err = mirror.Walk(ctx, x.staged.Dir, mirror.Shift{}, func(f *mirror.File) error {
		seen += f.Size
		report(Progress{Step: "checking the directory", Done: seen})
		sample, kind := f.Entry, fmt.Sprint(f.Mode, f.UID, f.GID)
		for _, a := range f.Xattrs {
			kind += " " + a.Name
		}
		if tried[kind] || f.Link != "" {
			return nil
		}
		tried[kind], sample.Size = true, 0
		return w.Add(sample, nil)
	})
	if err != nil {
		return err
	}
	return w.Finish()
}

// copyFormer copies the data of the volume to the directory former, and returns its size.
func (x exchange) copyFormer(ctx context.Context, report func(Progress)) (Size, error) {
	if err := x.checkContained(); err != nil {
		return Size{}, err
	}
	size, _, err := measure(ctx, x.live.Dir, report)
	if err != nil {
		return size, err
	}
	if err := (Volume{Dir: x.former()}).create(); err != nil {
		return size, err
	}
	has, _, _ := Measure(ctx, x.former()) // of an earlier attempt
	return size, withRoom(ctx, x.former(), Size{size.Bytes - has.Bytes, size.Files - has.Files}, func(ctx context.Context) error {
		return x.copy(ctx, x.live.Dir, x.former(), "keeping the former data", report)
	})
}

// checkContained returns an error if the directory of the volume leads to other file systems, or to the engine's own data.
func (x exchange) checkContained() error {
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	for _, m := range append(mounts, &mountinfo.Info{Mountpoint: x.staged.home}) {
		if strings.HasPrefix(m.Mountpoint, strings.TrimSuffix(x.live.Dir, "/")+"/") {
			return rpc.Errorf(errdefs.ErrFailedPrecondition, "the data of volume %s cannot be replaced, because its directory contains %s", x.live.Name, m.Mountpoint)
		}
	}
	return nil
}

// overwrite makes the directory of the volume equal to the staging copy.
func (x exchange) overwrite(ctx context.Context, report func(Progress)) error {
	if err := x.copy(ctx, x.staged.Dir, x.live.Dir, "filling the directory", report); err != nil {
		return err
	}
	return rename(x.staged.Dir, x.spent())
}

func (x exchange) copy(ctx context.Context, from, to, step string, report func(Progress)) error {
	pass := mirror.Pass{Last: true, Progress: func(s mirror.Stats) { report(Progress{Step: step, Done: s.Bytes}) }}
	_, err := mirror.Copy(ctx, mirror.NewSender(from, mirror.Shift{}), mirror.NewReceiver(to, mirror.Shift{}), pass)
	return copyError(x.live.Name, err)
}
