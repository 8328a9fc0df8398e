package operations

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// queue decides which operations have a goroutine. It lasts for one term.
type queue struct {
	*Server
	proposer store.Proposer
	actions  Actions
	holds    *semaphore.Weighted
	watch    *clock.Watch
	workers  sync.WaitGroup
	results  chan result
	// jobs has the operations that this term has worked on, by ID.
	jobs map[string]*job
}

// job is what the queue remembers of an operation.
type job struct {
	// run is nil unless the operation has a goroutine.
	run *Run
	// tidy has the nodes that are cleaned up. It belongs to the goroutine while that runs.
	tidy map[string]bool
	// retryAt delays the next goroutine after a failure.
	retryAt time.Time
	backoff tick.Backoff
}

type result struct {
	id  string
	err error
}

// Lead runs operations until ctx ends. p must be limited to the current term.
func (s *Server) Lead(ctx context.Context, p store.Proposer, actions Actions) error {
	q := &queue{Server: s, proposer: p, actions: actions, holds: semaphore.NewWeighted(1), results: make(chan result), jobs: map[string]*job{}}
	q.watch = clock.NewWatch()
	defer q.workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for ctx.Err() == nil {
		q.follow(ctx)
	}
	return nil
}

// follow runs one round, and returns when the next is due.
func (q *queue) follow(ctx context.Context) {
	w := q.cfg.Store.Watch(nil)
	defer w.Close()
	var due <-chan time.Time
	if at := q.round(ctx); !at.IsZero() {
		due = time.After(time.Until(at))
	}
	for {
		select {
		case c, open := <-w.C:
			if open && !slices.ContainsFunc(c.Events, concernsQueue) {
				continue
			}
		case r := <-q.results:
			q.finished(r)
		case <-due:
		case <-ctx.Done():
		}
		return
	}
}

func concernsQueue(e store.Event) bool {
	if old, ok := e.Old.(*store.Node); ok {
		next, _ := e.New.(*store.Node)
		return next == nil || next.Status.State != old.Status.State
	}
	return e.Object().Kind() == store.KindVolumeOp
}

func (q *queue) finished(r result) {
	j := q.jobs[r.id]
	if j.run = nil; r.err != nil {
		pause := j.backoff.Next()
		j.retryAt = time.Now().Add(pause)
		q.cfg.Log.Warn("work on volumes failed, will retry", "operation", r.id, "error", r.err, "in", pause)
	}
}

// round starts the operations whose turn has come, and removes old ones. It returns when it has to run again, or zero.
func (q *queue) round(ctx context.Context) (again time.Time) {
	var ops, chosen []*store.VolumeOp
	now := time.Now()
	q.cfg.Store.View(func(v *store.View) {
		ops = v.VolumeOps()
		slices.SortStableFunc(ops, oldestFirst)
		chosen, again = q.choose(v, ops, now)
	})
	cost := time.Since(now)
	for _, op := range chosen {
		q.start(ctx, op)
	}
	again = control.Earlier(again, q.trim(ctx, ops, now))
	tick.Sleep(ctx, 4*cost) // a long queue must not keep the store locked
	return again
}

// choose returns the operations that need a goroutine now. Those that have begun come first, then clean-ups, and then new ones.
func (q *queue) choose(v *store.View, ops []*store.VolumeOp, now time.Time) (chosen []*store.VolumeOp, again time.Time) {
	current := load{copies: map[string]bool{}, counts: map[lane]int{}}
	var ended, queued []*store.VolumeOp
	for _, op := range ops {
		j := q.jobs[op.ID]
		if j == nil {
			j = &job{}
		}
		begun := !op.Ended() && op.Phase != store.OpQueued
		if j.run != nil && j.run.stalled() {
			current.add(op, tenantOf(v, op))
		} else if begun || j.run != nil {
			current.add(op, "")
		}
		switch {
		case j.run != nil:
		case j.retryAt.After(now):
			again = control.Earlier(again, j.retryAt)
		case op.Ended():
			again = control.Earlier(again, nextExpiry(op, now))
			if needsCleanUp(v, op, j.tidy, q.watch) {
				ended = append(ended, op)
			}
		case begun || op.Cancel != "":
			chosen = append(chosen, op)
		default:
			queued = append(queued, op)
		}
	}
	for _, op := range append(ended, queued...) {
		if current.admits(op, tenantOf(v, op)) {
			current.add(op, "")
			chosen = append(chosen, op)
		} else {
			again = control.Earlier(again, now.Add(yieldTime/6))
		}
	}
	return chosen, again
}

func (q *queue) start(ctx context.Context, op *store.VolumeOp) {
	j := q.jobs[op.ID]
	if j == nil {
		j = &job{tidy: map[string]bool{}, backoff: tick.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Minute}}
		q.jobs[op.ID] = j
	}
	r := &Run{cfg: q.cfg, proposer: q.proposer, action: q.actions[op.Action], first: op, holds: q.holds, watch: q.watch, advanced: time.Now()}
	j.run = r
	q.workers.Go(func() {
		select {
		case q.results <- result{op.ID, q.work(ctx, r, j.tidy)}:
		case <-ctx.Done():
		}
	})
}

// work carries out an operation or cleans up after it. It returns a panic as an error, since that would end one leader after the other.
func (s *Server) work(ctx context.Context, r *Run, tidy map[string]bool) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	if r.first.Ended() {
		return r.cleanUp(ctx, tidy)
	}
	s.runs.Store(r.first.ID, r)
	defer s.runs.Delete(r.first.ID)
	return r.carryOut(ctx)
}
