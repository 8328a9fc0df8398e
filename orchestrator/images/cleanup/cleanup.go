// Package cleanup removes the images that meshd has brought to a node, once no service needs them.
//
// This package is internal to meshd. Other modules should not import it.
//
// It removes only names that meshd has added, and never by force: the aliases of package transfer, and the digests by which it has
// pulled. The engine deletes an image with its last name, and refuses to while a container has the image.
package cleanup

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/overlay/tick"
)

const (
	// An image goes when two checks in a row have found it unneeded. These are the times between checks.
	interval, intervalWhenTight = time.Hour, time.Minute
	// answerLifetime is how long removals go on after the managers' answer, which a deploy may outdate.
	answerLifetime = 10 * time.Second
	// checkTimeout ends a check if the engine hangs.
	checkTimeout = 10 * time.Minute
)

// Engine is the part of Docker's client that a Cleaner uses.
type Engine interface {
	ImageList(context.Context, client.ImageListOptions) (client.ImageListResult, error)
	ImageRemove(context.Context, string, client.ImageRemoveOptions) (client.ImageRemoveResult, error)
}

// Config configures a Cleaner.
type Config struct {
	// Engine returns the current client.
	Engine func() Engine
	// Needed returns those of the references that the cluster needs.
	Needed func(ctx context.Context, refs []string) ([]string, error)
	// Tight reports whether the engine's disk is filling up.
	Tight func() bool
	// File records which images meshd has pulled.
	File string
	Log  *slog.Logger
}

// Cleaner removes unneeded images from one engine.
type Cleaner struct {
	cfg    Config
	pulled *record
	// unneeded has the names that the last check has found unneeded.
	unneeded map[string]bool
}

// New returns a Cleaner.
func New(cfg Config) *Cleaner { return &Cleaner{cfg: cfg, pulled: openRecord(cfg.File, cfg.Log)} }

// Pulled records that meshd has pulled an image that the engine did not have. It ignores references without a digest.
func (c *Cleaner) Pulled(ref string) {
	if alias, err := transfer.Alias(ref); err == nil {
		name, _ := transfer.Pinned(alias)
		c.pulled.add(name)
	}
}

// Run removes images until ctx ends.
func (c *Cleaner) Run(ctx context.Context) {
	var last time.Time
	for tick.Sleep(ctx, intervalWhenTight) {
		if time.Since(last) < interval && !c.cfg.Tight() {
			continue
		}
		last = time.Now()
		if err := c.check(ctx); err != nil {
			c.cfg.Log.Debug("image cleanup skipped", "error", err) // others report a missing engine or manager
		}
	}
}

// check removes the names that are unneeded now, and were so at the last check.
func (c *Cleaner) check(ctx context.Context) error {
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
	for i, names := range images {
		if time.Since(asked) > answerLifetime {
			if needed, err = c.cfg.Needed(ctx, refsOf(slices.Concat(images[i:]...))); err != nil {
				return err
			}
			asked = time.Now()
		}
		// The names of an image stay together, because the engine removes digests along with a tag.
		if slices.ContainsFunc(refsOf(names), func(ref string) bool { return slices.Contains(needed, ref) }) {
			continue
		}
		for _, name := range names {
			if !before[name] || !c.remove(ctx, name) {
				c.unneeded[name] = true
			}
		}
	}
	return nil
}

// list returns meshd's names of each image that has any. It forgets pulled images that are gone or have become the user's.
func (c *Cleaner) list(ctx context.Context) (images [][]string, _ error) {
	pulled := c.pulled.names() // first, so that it has none that are newer than the list
	list, err := c.cfg.Engine().ImageList(ctx, client.ImageListOptions{})
	if err != nil {
		return nil, err
	}
	gone := maps.Clone(pulled)
	for _, img := range list.Items {
		names := ownNames(img, pulled)
		if len(names) > 0 {
			images = append(images, names)
		}
		for _, name := range names {
			delete(gone, name)
		}
	}
	c.pulled.forget(slices.Collect(maps.Keys(gone))...)
	return images, nil
}

// ownNames returns the names of an image that meshd can remove without taking anything from the user.
func ownNames(img image.Summary, pulled map[string]bool) []string {
	var aliases, digests []string
	tagged := false
	for _, name := range img.RepoTags {
		_, alias := transfer.Pinned(name)
		switch {
		case alias:
			aliases = append(aliases, name)
		case !strings.Contains(name, "@"):
			tagged = tagged || name != "<none>:<none>"
		case !pulled[name]:
			return nil // the user has pulled it by digest into containerd's store
		}
	}
	if tagged {
		return aliases
	}
	for _, name := range img.RepoDigests {
		if pulled[name] {
			digests = append(digests, name)
		} else if !strings.HasSuffix(name, "@"+img.ID) { // containerd's store derives these from the tags
			return nil
		}
	}
	return append(aliases, digests...)
}

// refsOf returns the references with digests that names stand for.
func refsOf(names []string) []string {
	refs := slices.Clone(names)
	for i, name := range names {
		if ref, ok := transfer.Pinned(name); ok {
			refs[i] = ref
		}
	}
	return refs
}

// remove removes a name, and reports whether it is gone.
func (c *Cleaner) remove(ctx context.Context, name string) bool {
	switch _, err := c.cfg.Engine().ImageRemove(ctx, name, client.ImageRemoveOptions{}); {
	case err == nil:
		c.cfg.Log.Info("unneeded image removed", "image", name)
	case errdefs.IsConflict(err): // a container has it
		return false
	case !errdefs.IsNotFound(err):
		c.cfg.Log.Warn("cannot remove unneeded image", "image", name, "error", err)
		return false
	}
	c.pulled.forget(name)
	return true
}
