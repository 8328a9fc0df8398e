package leader

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Rewinder is a control loop of the leader that resets stored times which lie in the future. Such times appear when a manager's
// clock was ahead of the leader's.
//
// The other loops count their delays from these times, and would wait until the clock has caught up. After the reset, the delays
// begin again. Writing an object renews its UpdatedAt. CreatedAt cannot change; see store.Task.Began.
type Rewinder struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	// due is set if an object may be ahead.
	due bool
}

// NewRewinder returns a Rewinder.
func NewRewinder(s *store.Store, p store.Proposer, log *slog.Logger) *Rewinder {
	return &Rewinder{store: s, proposer: p, log: log}
}

// Run runs the loop until ctx ends.
func (l *Rewinder) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *Rewinder) Reset(*store.View) { l.due = true }

// Observe implements control.Loop. Each manager writes with its own clock.
func (l *Rewinder) Observe(e store.Event) {
	l.due = l.due || e.New != nil && clock.IsAhead(store.UpdatedAt(e.New), time.Now())
}

// Round implements control.Loop.
func (l *Rewinder) Round(ctx context.Context) (time.Time, error) {
	for l.due {
		full := false
		err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
			rewind(tx, time.Now().UTC())
			full = tx.Len() >= batchSize
			return nil
		})
		if err != nil {
			return time.Time{}, err
		}
		l.due = full
	}
	return time.Time{}, nil
}

// batchSize is small, because services can be large.
const batchSize = 16

// rewind fills a batch. Services come first, so that the tasks of an update stay younger than its start.
func rewind(tx *store.Tx, now time.Time) {
	if c := tx.Cluster(); c != nil {
		rewindKeys(tx, c, now)
	}
	for _, s := range tx.Services() {
		if tx.Len() < batchSize {
			rewindService(tx, s, now)
		}
	}
	for t := range tx.EachTask() {
		if tx.Len() < batchSize && clock.IsAhead(t.UpdatedAt, now) {
			tx.Update(new(*t))
		}
	}
}

// bringBack sets a time that is ahead to now, and reports whether it was.
func bringBack(t *time.Time, now time.Time) bool {
	ahead := clock.IsAhead(*t, now)
	if ahead {
		*t = now
	}
	return ahead
}

func rewindKeys(tx *store.Tx, c *store.Cluster, now time.Time) {
	next := *c
	next.GossipKeys = slices.Clone(c.GossipKeys)
	changed := bringBack(&next.KeyEpochSince, now)
	for i := range next.GossipKeys {
		changed = bringBack(&next.GossipKeys[i].Since, now) || changed
	}
	if changed {
		tx.Update(&next)
	}
}

func rewindService(tx *store.Tx, s *store.Service, now time.Time) {
	next, changed := *s, clock.IsAhead(s.UpdatedAt, now)
	if u := s.UpdateStatus; u != nil && u.StartedAt != nil && clock.IsAhead(*u.StartedAt, now) {
		next.UpdateStatus, changed = new(*u), true
		next.UpdateStatus.StartedAt = &now
	}
	if s.Sleep != nil {
		next.Sleep = new(*s.Sleep)
		changed = bringBack(&next.Sleep.Since, now) || changed
	}
	if bringBack(&next.Primary.Since, now) || changed {
		tx.Update(&next)
	}
}
