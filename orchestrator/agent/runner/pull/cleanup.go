package pull

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
)

const (
	// An image goes when two checks in a row have found it unneeded. These are the times between checks.
	interval, intervalWhenTight = time.Hour, time.Minute
	// answerLifetime is how long removals go on after the managers' answer, which a deploy may outdate.
	answerLifetime = 10 * time.Second
	// checkTimeout ends a check if the engine hangs.
	checkTimeout = 10 * time.Minute
)

// cleanerEngine is the part of Docker's client that a cleaner uses.
type cleanerEngine interface {
	ImageList(context.Context, client.ImageListOptions) (client.ImageListResult, error)
	ImageInspect(context.Context, string, ...client.ImageInspectOption) (client.ImageInspectResult, error)
	ImageRemove(context.Context, string, client.ImageRemoveOptions) (client.ImageRemoveResult, error)
	Ping(context.Context, client.PingOptions) (client.PingResult, error)
	BuildCachePrune(context.Context, client.BuildCachePruneOptions) (client.BuildCachePruneResult, error)
}

// cleanerConfig configures a cleaner.
type cleanerConfig struct {
	// Engine returns the current client.
	Engine func() cleanerEngine
	// Needed returns those of the references that the cluster needs.
	Needed func(ctx context.Context, refs []string) ([]string, error)
	// TightDisk returns the size in bytes of the disk with the images if it is filling up, and otherwise zero.
	TightDisk func() int64
	// EngineConfig is the path of the engine's daemon.json.
	EngineConfig string
	// File records which images meshd has pulled.
	File string
	Log  *slog.Logger
}

// cleaner removes unneeded images from one engine.
type cleaner struct {
	cfg    cleanerConfig
	pulled *record
	// unneeded has the IDs of the images that the last check has found unneeded.
	unneeded map[string]bool
}

// newCleaner returns a cleaner.
func newCleaner(cfg cleanerConfig) *cleaner {
	return &cleaner{cfg: cfg, pulled: openRecord(cfg.File, cfg.Log)}
}

// Run removes images until ctx ends.
func (c *cleaner) Run(ctx context.Context) {
	var last time.Time
	for tick.Sleep(ctx, intervalWhenTight) {
		if size := c.cfg.TightDisk(); size > 0 {
			c.pruneBuildCache(ctx, size/buildCacheShare)
		} else if time.Since(last) < interval {
			continue
		}
		last = time.Now()
		if err := c.check(ctx); err != nil {
			c.cfg.Log.Debug("image cleanup skipped", "error", err) // others report a missing engine or manager
		}
	}
}

// check removes the images that are unneeded now, and were so at the last check.
func (c *cleaner) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	before := c.unneeded
	c.unneeded = map[string]bool{}
	images, err := c.list(ctx)
	if err != nil {
		return err
	}
	var needed []string
	var asked time.Time
	for i, s := range images {
		if time.Since(asked) > answerLifetime {
			if needed, err = c.cfg.Needed(ctx, refsOf(images[i:])); err != nil {
				return err
			}
			asked = time.Now()
		}
		// The names of an image stay together, because the engine removes digests along with a tag.
		if slices.ContainsFunc(s.refs, func(ref string) bool { return slices.Contains(needed, ref) }) {
			continue
		}
		if !before[s.id] || !c.remove(ctx, s) {
			c.unneeded[s.id] = true
		}
	}
	return nil
}

// list returns the images of which meshd can remove a name. It forgets pulled images that are gone or have become the user's.
func (c *cleaner) list(ctx context.Context) (images []share, _ error) {
	pulled := c.pulled.all() // first, so that it has none that are newer than the list
	list, err := c.cfg.Engine().ImageList(ctx, client.ImageListOptions{})
	if err != nil {
		return nil, err
	}
	gone := maps.Clone(pulled)
	for _, img := range list.Items {
		s := shareOf(img, pulled)
		if len(s.names) > 0 {
			images = append(images, s)
		}
		for _, entry := range s.entries {
			delete(gone, entry)
		}
	}
	c.pulled.forget(slices.Collect(maps.Keys(gone))...)
	return images, nil
}

func refsOf(images []share) (refs []string) {
	for _, s := range images {
		refs = append(refs, s.refs...)
	}
	return refs
}

// remove removes meshd's names of an image, and reports whether they are gone.
func (c *cleaner) remove(ctx context.Context, s share) bool {
	for _, name := range s.names {
		now, err := c.cfg.Engine().ImageInspect(ctx, name)
		if err == nil {
			if now.ID != s.id { // the user has just moved the tag
				return false
			}
			_, err = c.cfg.Engine().ImageRemove(ctx, name, client.ImageRemoveOptions{})
		}
		switch {
		case err == nil:
			c.cfg.Log.Info("unneeded image removed", "image", name)
		case errdefs.IsConflict(err): // a container has it
			return false
		case !errdefs.IsNotFound(err):
			c.cfg.Log.Warn("cannot remove unneeded image", "image", name, "error", err)
			return false
		}
	}
	c.pulled.forget(s.entries...)
	return true
}
