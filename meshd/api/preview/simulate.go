package preview

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

var quiet = slog.New(slog.DiscardHandler)

// Allocate runs the allocator on a draft.
func Allocate(ctx context.Context, draft *store.Store) error {
	return settle(ctx, draft, newAllocator(draft))
}

func newAllocator(draft *store.Store) control.Loop {
	return allocator.New(allocator.Config{Store: draft, Proposer: draft.Local(), Log: quiet})
}

// shortPause is the longest pause of a loop that settle waits for. The loops pace their work on large services.
const shortPause = 250 * time.Millisecond

// settle runs loops in turn until they change nothing more.
func settle(ctx context.Context, draft *store.Store, loops ...control.Loop) error {
	w := draft.Watch(func(v *store.View) {
		for _, l := range loops {
			l.Reset(v)
		}
	})
	defer w.Close()
	for ctx.Err() == nil {
		began, next := draft.Changed(), time.Time{}
		for _, l := range loops {
			again, err := l.Round(ctx)
			if err != nil {
				return err
			}
			next = control.Earlier(next, again)
			deliver(w, loops)
		}
		if draft.Changed() == began {
			if next.IsZero() || time.Until(next) > shortPause {
				return nil
			}
			tick.Sleep(ctx, time.Until(next))
		}
	}
	return ctx.Err()
}

func deliver(w *store.Watcher, loops []control.Loop) {
	for len(w.C) > 0 {
		for _, e := range (<-w.C).Events {
			for _, l := range loops {
				l.Observe(e)
			}
		}
	}
}

// simulate carries out the updates of some services on a draft. Their hooks and tasks succeed, and nothing takes time.
func simulate(ctx context.Context, draft *store.Store, ids []string) error {
	p := draft.Local()
	err := store.Transact(ctx, draft, p, func(tx *store.Tx) error {
		for _, id := range ids {
			if s := tx.Service(id); s != nil && (s.Hold == nil || order.Waits(s)) {
				next := *s
				next.Hold, next.UpdateStatus = nil, nil
				next.Spec.UpdateConfig = &swarm.UpdateConfig{
					Order: cmp.Or(s.Spec.UpdateConfig, &swarm.UpdateConfig{}).Order, FailureAction: swarm.UpdateFailureActionContinue,
				}
				tx.Update(&next)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return settle(ctx, draft,
		services.New(services.Config{Store: draft, Proposer: p, Log: quiet}),
		newAllocator(draft),
		scheduler.New(scheduler.Config{Store: draft, Proposer: p, Log: quiet}),
		nodes{draft, ids})
}

// nodes is a control loop that stands in for all nodes. It brings the tasks of some services to their desired states.
type nodes struct {
	draft    *store.Store
	services []string
}

// Reset implements control.Loop.
func (nodes) Reset(*store.View) {}

// Observe implements control.Loop.
func (nodes) Observe(store.Event) {}

// Round implements control.Loop.
func (n nodes) Round(ctx context.Context) (time.Time, error) {
	return time.Time{}, store.Transact(ctx, n.draft, n.draft.Local(), func(tx *store.Tx) error {
		for _, id := range n.services {
			for t := range tx.EachTaskOfService(id) {
				if next := advance(tx.Service(id), *t); next != nil {
					tx.Update(next)
				}
			}
		}
		return nil
	})
}

// advance returns a task as its node would report it, or nil if there is nothing to report. s is nil if it was removed.
func advance(s *store.Service, t store.Task) *store.Task {
	state := t.DesiredState
	switch {
	case !tasklife.Placed(&t), tasklife.Ended(&t), tasklife.In(&t, tasklife.Stranded|tasklife.GivenUp):
		return nil
	case t.Reloading():
		t.Reload = new(*t.Reload)
		t.Reload.Pending = false
		return &t
	case s == nil, !tasklife.Wanted(&t):
		state = swarm.TaskStateShutdown
	case state == swarm.TaskStateRunning && order.Once(&s.Spec):
		state = swarm.TaskStateComplete
	}
	if !tasklife.Before(t.Status.State, state) {
		return nil
	}
	t.Status.State = state
	return &t
}
