package runner

import (
	"context"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/orchestrator/catalog"
	"github.com/meshd/meshd/orchestrator/images/cleanup"
)

// newCleaner returns nil without a cluster, which alone knows what is needed.
func (r *Runner) newCleaner() *cleanup.Cleaner {
	if r.cfg.Cluster == nil {
		return nil
	}
	return cleanup.New(cleanup.Config{
		Engine: func() cleanup.Engine { return r.engine() }, Needed: catalog.Client{Call: r.cfg.Cluster.Call}.Needed,
		Tight: r.diskTight, File: r.cfg.ImageDir + "-pulled", Log: r.log,
	})
}

// CleanImages removes unneeded images that meshd has fetched, until ctx ends. It needs Config.Cluster.
func (r *Runner) CleanImages(ctx context.Context) error {
	r.cleaner.Run(ctx)
	return nil
}

// diskTight reports whether less than a fifth of the engine's disk is free, in space or in inodes.
func (r *Runner) diskTight() bool {
	var fs unix.Statfs_t
	return unix.Statfs(r.EngineRoot(), &fs) == nil && (fs.Bavail < fs.Blocks/5 || fs.Ffree < fs.Files/5)
}
