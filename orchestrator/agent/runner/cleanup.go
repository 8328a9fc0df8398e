package runner

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/images/cleanup"
	"github.com/meshd/meshd/orchestrator/images/sources"
)

// newCleaner returns nil without a cluster, which alone knows what is needed.
func (r *Runner) newCleaner() *cleanup.Cleaner {
	if r.cfg.Cluster == nil {
		return nil
	}
	return cleanup.New(cleanup.Config{
		Engine: func() cleanup.Engine { return r.engine() }, Needed: sources.Client{Call: r.cfg.Cluster.Call}.Needed,
		TightDisk: r.tightDisk, EngineConfig: "/etc/docker/daemon.json", File: r.cfg.ImageDir + "-pulled", Log: r.log,
	})
}

// CleanImages removes unneeded images that meshd has fetched, until ctx ends. It needs Config.Cluster.
func (r *Runner) CleanImages(ctx context.Context) error {
	r.cleaner.Run(ctx)
	return nil
}

// tightDisk returns the size of a disk with images of which less than a fifth is free, in space or in inodes, or zero if there is none.
func (r *Runner) tightDisk() int64 {
	r.mu.Lock()
	dirs := r.imageDirs
	r.mu.Unlock()
	for _, dir := range dirs {
		var fs unix.Statfs_t
		if unix.Statfs(dir, &fs) == nil && (fs.Bavail < fs.Blocks/5 || fs.Ffree < fs.Files/5) {
			return int64(fs.Blocks) * int64(fs.Frsize)
		}
	}
	return 0
}
