// Package control runs the control loops of the orchestrator. Each loop reads the whole state
// once, then follows its changes, decides and proposes.
//
// A loop never decides on incomplete state, because it observes all pending commits before a
// round. A proposer returns after its own store has applied the batch, so a round always knows
// the result of the previous rounds.
//
// If the watcher is closed because the loop lagged or a snapshot was restored, the loop starts
// over from the current state. A failed round is retried with exponential backoff. The loop
// ends with its context, which is canceled when the node loses leadership.
//
//	GOROUTINE  OWNS                 ENDS
//	Run        the state of a Loop  when ctx is done
package control

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
)

// MaxBatch is the approximate number of changes that a loop puts into one batch. Raft
// replicates such a batch in milliseconds, and a conflict costs little.
const MaxBatch = 500

// MaxChecked is the approximate number of tasks that a loop checks in one transaction. Nobody can write meanwhile.
const MaxChecked = 5000

// Loop is implemented by each control loop. One goroutine calls its methods.
type Loop interface {
	// Reset discards the state of the loop and reads the current one. v is a copy, so that others can write meanwhile.
	Reset(v *store.View)
	// Observe handles a change. It is not called for updates that change nothing (store.Event.Unchanged).
	Observe(e store.Event)
	// Round decides and proposes changes. It returns when it must run again if nothing
	// changes, or the zero time if that is not necessary.
	Round(ctx context.Context) (again time.Time, err error)
}

// Run runs the loop until ctx is done. It always returns nil.
func Run(ctx context.Context, s *store.Store, log *slog.Logger, l Loop) error {
	for ctx.Err() == nil {
		follow(ctx, s, log, l)
	}
	return nil
}

// follow runs the loop from the current state until ctx is done or the watcher is closed.
func follow(ctx context.Context, s *store.Store, log *slog.Logger, l Loop) {
	watcher := s.WatchCopy(l.Reset)
	defer watcher.Close() // also after a panic, from which the leader recovers
	runRounds(ctx, watcher, log, l)
}

// runRounds runs rounds until ctx is done or the watcher is closed.
func runRounds(ctx context.Context, w *store.Watcher, log *slog.Logger, l Loop) {
	backoff := tick.Backoff{Min: 20 * time.Millisecond, Max: 2 * time.Second}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case c, ok := <-w.C:
			if !ok || !drain(w, l, *c) {
				return
			}
		case <-timer.C:
			if !drain(w, l, store.Commit{}) {
				return
			}
		}
		again, err := l.Round(ctx)
		switch {
		case err == nil:
			backoff.Reset()
			rearm(timer, again)
		case ctx.Err() != nil:
			return
		default:
			pause := backoff.Next()
			if !errors.Is(err, store.ErrSequence) {
				log.Warn("round failed, will retry", "error", err, "in", pause)
			}
			rearm(timer, time.Now().Add(pause))
		}
	}
}

// drain observes c and all pending commits. It returns false if the watcher was closed.
func drain(w *store.Watcher, l Loop, c store.Commit) bool {
	for {
		for _, e := range c.Events {
			if !e.Unchanged() {
				l.Observe(e)
			}
		}
		select {
		case next, ok := <-w.C:
			if !ok {
				return false
			}
			c = *next
		default:
			return true
		}
	}
}

func rearm(timer *time.Timer, at time.Time) {
	timer.Stop()
	if !at.IsZero() {
		timer.Reset(max(time.Until(at), 0))
	}
}

// Earlier returns the earlier of two times. The zero time means never.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
