package images

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// wantedCopies is the number of nodes that keep an image that no registry has.
const wantedCopies = 3

const (
	// recheckPause is the time between two checks of a copy, which a user may have removed.
	recheckPause = 10 * time.Minute
	// pace is the time between two rounds while there is work, and idlePace that at rest.
	pace, idlePace = time.Second, time.Minute
	// For settleTime after a pin, rounds follow each other at quickPace, and copies go only to managers and to the nodes of the image's
	// services. Their tasks are being placed meanwhile.
	settleTime, quickPace = 2 * time.Second, 50 * time.Millisecond
	// A round reads all services, so the next one waits at least so many times as long as it took.
	restFactor = 20
	// maxCalls limits the copies that are made or checked at a time, and maxNodeCalls those on one node.
	maxCalls, maxNodeCalls = 16, 2
	// failurePause is how long an image gets no further copy after a failure. It slows the search for an image that is lost.
	failurePause = 5 * time.Second
)

// replica is an image on a node.
type replica struct{ image, node string }

// outcome is the result of the calls for a replica.
type outcome struct {
	failures int
	next     time.Time // no call is due before
}

// copier is the leader's loop that keeps wantedCopies of each stored image, and forgets those that are not used.
type copier struct {
	cfg       serverConfig
	proposer  store.Proposer
	watch     *clock.Watch
	last, due time.Time // of rounds; due is zero if there are no images
	rested    time.Time // no round begins before
	calls     sync.WaitGroup

	mu       sync.Mutex // is taken after the store's lock
	running  map[replica]bool
	outcomes map[replica]outcome
	failed   map[string]time.Time // by image
}

func newCopier(cfg serverConfig, p store.Proposer) *copier {
	return &copier{
		cfg: cfg, proposer: p, watch: clock.NewWatch(),
		running: map[replica]bool{}, outcomes: map[replica]outcome{}, failed: map[string]time.Time{},
	}
}

// asks reports whether a node is being asked to keep an image.
func (c *copier) asks(node, image string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.running[replica{image, node}]
}

// Reset implements control.Loop.
func (c *copier) Reset(*store.View) { c.due = time.Now() }

// Observe implements control.Loop.
func (c *copier) Observe(e store.Event) {
	switch e.Object().(type) {
	case *store.Image:
		c.due = control.Earlier(c.due, c.last.Add(quickPace))
	case *store.Node, *store.Service:
		c.due = control.Earlier(c.due, c.last.Add(pace))
	}
}

// Round implements control.Loop.
func (c *copier) Round(ctx context.Context) (time.Time, error) {
	now := time.Now()
	if c.due.IsZero() || now.Before(c.due) {
		return c.due, nil
	}
	if now.Before(c.rested) {
		return c.rested, nil
	}
	if err := store.Transact(ctx, c.cfg.Store, c.proposer, c.tidy); err != nil {
		return time.Time{}, err
	}
	c.cfg.Store.View(func(v *store.View) {
		began := time.Now()
		c.last, c.due = now, c.startCalls(ctx, v)
		c.rested = began.Add(min(restFactor*time.Since(began), pace))
	})
	return c.due, nil
}

// tidy records which images are unused, removes them in the end, and releases surplus copies.
func (c *copier) tidy(tx *store.Tx) error {
	used := sync.OnceValue(func() map[string]bool { return sources.UsedImages(tx.View) })
	for _, o := range tx.Images() {
		next := *o
		next.Holders = slices.DeleteFunc(slices.Clone(o.Holders), func(id string) bool { return tx.Node(id) == nil })
		if up := sources.Available(tx.View, o); len(up) > wantedCopies {
			next.Holders = up[:wantedCopies]
		}
		switch {
		case tx.Len() >= control.MaxBatch:
			return nil
		case sources.WantsCopies(o, used()):
			next.Unused = time.Time{}
		case o.Unused.IsZero():
			next.Unused = time.Now().UTC()
		case c.watch.Passed(o.Unused.Add(sources.Retention)):
			tx.Remove(o)
			continue
		}
		if !next.Unused.Equal(o.Unused) || len(next.Holders) != len(o.Holders) {
			tx.Update(&next)
		}
	}
	return nil
}

// startCalls starts the copies and checks that are due, for the newest image first. It returns the time of the next round.
func (c *copier) startCalls(ctx context.Context, v *store.View) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.outcomes, func(r replica, _ outcome) bool { return v.Image(r.image) == nil || !sources.Serves(v.Node(r.node)) })
	maps.DeleteFunc(c.failed, func(_ string, at time.Time) bool { return time.Since(at) > failurePause })
	images := v.Images()
	if len(images) == 0 {
		return time.Time{}
	}
	slices.SortFunc(images, func(a, b *store.Image) int { return b.Pinned().Compare(a.Pinned()) })
	used := sources.UsedImages(v)
	for _, o := range images {
		if !sources.WantsCopies(o, used) || len(c.running) >= maxCalls {
			continue
		}
		for _, node := range append(c.newHoldersLocked(v, o, used[o.Key()]), sources.Available(v, o)...) {
			c.startLocked(ctx, replica{o.Key(), node})
		}
	}
	if settling(images[0]) {
		return time.Now().Add(quickPace)
	}
	if len(c.running) > 0 || len(c.failed) > 0 {
		return time.Now().Add(pace)
	}
	return time.Now().Add(idlePace)
}

// settling reports whether an image has just been pinned. The time is from the clock of another manager.
func settling(o *store.Image) bool { return time.Since(o.Pinned()).Abs() < settleTime }

// newHoldersLocked returns the nodes that should get the missing copies of an image. Workers get only images that a service uses.
func (c *copier) newHoldersLocked(v *store.View, o *store.Image, used bool) (out []string) {
	missing := wantedCopies - len(sources.Available(v, o))
	for r := range c.running {
		if r.image == o.Key() && !slices.Contains(o.Holders, r.node) {
			missing--
		}
	}
	if missing <= 0 || !c.failed[o.Key()].IsZero() {
		return nil
	}
	for _, n := range candidates(v, o) {
		r := replica{o.Key(), n.ID}
		if c.outcomes[r].failures == 0 {
			delete(c.outcomes, r) // its copy was released
		}
		if len(out) < missing && (used || sources.IsManager(n)) && c.dueLocked(r) {
			out = append(out, n.ID)
		}
	}
	return out
}

// candidates returns the nodes that could keep another copy: first managers, which are trusted, then nodes that need the image anyway.
// The order of the rest depends on the repository, so that its versions share their layers.
func candidates(v *store.View, o *store.Image) []*store.Node {
	lost := len(sources.Available(v, o)) == 0 // any node may still have it
	nodes := slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool {
		return !sources.Serves(n) || slices.Contains(o.Holders, n.ID) || !lost && (!sources.RunsOn(o, n) || placement.FullDisk(n) != "")
	})
	if len(nodes) == 0 {
		return nodes
	}
	tasks, ranks := sources.TaskNodes(v, sources.Parse(o.Key())), map[*store.Node]uint64{}
	for _, n := range nodes {
		var class uint64
		switch _, needs := tasks[n.ID]; {
		case sources.IsManager(n):
		case needs:
			class = 1
		case settling(o):
			continue
		case placement.Usable(n):
			class = 2
		default:
			class = 3
		}
		ranks[n] = class<<32 | uint64(crc32.ChecksumIEEE([]byte(o.Repository+n.ID)))
	}
	return slices.SortedFunc(maps.Keys(ranks), func(a, b *store.Node) int { return cmp.Compare(ranks[a], ranks[b]) })
}

func (c *copier) dueLocked(r replica) bool {
	return !c.running[r] && !time.Now().Before(c.outcomes[r].next)
}

// startLocked asks a node to keep an image, if that is due and the limits allow it.
func (c *copier) startLocked(ctx context.Context, r replica) {
	onNode := 0
	for other := range c.running {
		if other.node == r.node {
			onNode++
		}
	}
	if !c.dueLocked(r) || len(c.running) >= maxCalls || onNode >= maxNodeCalls {
		return
	}
	c.running[r] = true
	c.calls.Go(func() {
		err := keep(ctx, c.cfg.Nodes, r.node, r.image)
		if err == nil || errors.Is(err, errNotKept) {
			err = errors.Join(err, c.setHolder(ctx, r, err == nil))
		}
		if ctx.Err() == nil {
			c.finish(r, err)
		}
	})
}

func (c *copier) setHolder(ctx context.Context, r replica, holds bool) error {
	return store.Transact(ctx, c.cfg.Store, c.proposer, func(tx *store.Tx) error {
		o := tx.Image(r.image)
		if o == nil || slices.Contains(o.Holders, r.node) == holds {
			return nil
		}
		next := *o
		next.Holders = slices.DeleteFunc(slices.Clone(o.Holders), func(id string) bool { return id == r.node })
		if holds {
			next.Holders = append(next.Holders, r.node)
		}
		tx.Update(&next)
		return nil
	})
}

func (c *copier) finish(r replica, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.running, r)
	if err == nil {
		c.outcomes[r] = outcome{next: time.Now().Add(recheckPause)}
		return
	}
	failures, backoff := c.outcomes[r].failures+1, tick.Backoff{Min: failurePause, Max: recheckPause}
	c.outcomes[r], c.failed[r.image] = outcome{failures, time.Now().Add(backoff.Delay(failures))}, time.Now()
	if failures == 1 {
		c.cfg.Log.Warn("cannot keep a copy of an image, will retry", "image", r.image, "node", r.node, "error", err)
	}
}
