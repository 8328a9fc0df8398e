package nodeinfo

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/store"
)

// Largest returns the largest of the engine's things on the disk of dir, or zero if none takes a twentieth of the used space.
func (n *Describer) Largest(ctx context.Context, dir string) store.Condition {
	dirs := n.EngineDirs()
	root, images := dirs[0], dirs[len(dirs)-1]
	var disk unix.Statfs_t
	var at unix.Stat_t
	if root == "" || unix.Statfs(dir, &disk) != nil || unix.Stat(dir, &at) != nil {
		return store.Condition{}
	}
	var all []store.Condition
	// The engine does not count logs, and may fail to count anything on a full disk.
	list, unlisted := n.engine.API().ContainerList(ctx, client.ContainerListOptions{All: true})
	for _, c := range list.Items {
		path := filepath.Join(root, "containers", c.ID)
		all = append(all, ofContainer(store.LargestLog, c, path, bytesOn(ctx, at.Dev, path)))
	}
	volumes, _ := filepath.Glob(filepath.Join(root, "volumes", "*", "_data")) // only a bad pattern is an error
	for _, path := range volumes {
		name := filepath.Base(filepath.Dir(path))
		all = append(all, store.Condition{Type: store.LargestVolume, Name: name, Error: path, Total: bytesOn(ctx, at.Dev, path)})
	}
	use, uncounted := n.engine.API().DiskUsage(ctx, client.DiskUsageOptions{Containers: true, Images: true, BuildCache: true, Verbose: true})
	if st := new(unix.Stat_t); unix.Stat(images, st) == nil && st.Dev == at.Dev {
		all = append(all, store.Condition{Type: store.LargestImages, Total: use.Images.Reclaimable},
			store.Condition{Type: store.LargestCache, Total: use.BuildCache.Reclaimable})
		for _, c := range use.Containers.Items {
			all = append(all, ofContainer(store.LargestContainer, c, "", c.SizeRw))
		}
	}
	if err := errors.Join(unlisted, uncounted); err != nil {
		n.log.Warn("cannot measure all that uses the disk", "directory", dir, "error", err)
	}
	largest := slices.MaxFunc(append(all, store.Condition{}), func(a, b store.Condition) int { return cmp.Compare(a.Total, b.Total) })
	if largest.Total <= int64(disk.Blocks-disk.Bfree)*int64(disk.Frsize)/20 {
		return store.Condition{}
	}
	return largest
}

func ofContainer(t store.ConditionType, c container.Summary, path string, bytes int64) store.Condition {
	name := strings.TrimPrefix(cmp.Or(c.Names...), "/")
	return store.Condition{Type: t, Service: c.Labels[engine.LabelServiceID], Name: name, Error: path, Total: bytes}
}

// bytesOn returns what the files in dir take on a device. It skips those that vanish or cannot be read.
func bytesOn(ctx context.Context, device uint64, dir string) (sum int64) {
	const block = 512
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		switch {
		case err != nil || unix.Lstat(path, &st) != nil:
		case st.Dev == device:
			sum += st.Blocks * block
		case d.IsDir():
			return fs.SkipDir
		}
		return ctx.Err()
	})
	return sum
}
