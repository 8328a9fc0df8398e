package history

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Lease is how long a deploy stays open unless its manager renews it.
const Lease = 20 * time.Second

// Loop is a control loop of the leader. It stores the results of deploys, and closes those of managers that have died. It also removes
// the history of removed stacks, and the revisions that no deploy names.
type Loop struct {
	book Book
	log  *slog.Logger
	// expires has the end of each open deploy's lease, by this manager's clock.
	expires map[string]time.Time
	// dirty has the stacks that may have something to remove.
	dirty   map[string]bool
	results results
}

// NewLoop returns a Loop.
func NewLoop(s *store.Store, p store.Proposer, log *slog.Logger) *Loop {
	return &Loop{book: Book{s, p}, log: log.With("loop", "history")}
}

// Run runs the loop until ctx ends.
func (l *Loop) Run(ctx context.Context) error { return control.Run(ctx, l.book.Store, l.log, l) }

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.expires, l.dirty = map[string]time.Time{}, map[string]bool{}
	l.results = results{book: l.book, trials: map[string]*trial{}, failed: map[string]string{}}
	for _, d := range v.Deploys() {
		l.Observe(store.Event{New: d})
	}
	for _, r := range v.Revisions() {
		l.dirty[r.Spec.Labels[store.StackLabel]] = true
	}
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	l.results.observe(e)
	switch o := e.Object().(type) {
	case *store.Deploy:
		delete(l.expires, o.ID)
		if o.Open && e.New != nil {
			l.expires[o.ID] = time.Now().Add(Lease)
		}
		l.dirty[o.Stack] = true
	case *store.Service:
		if e.New == nil {
			l.dirty[o.Stack()] = true
		}
	case *store.Network:
		if e.New == nil {
			l.dirty[o.Spec.Labels[store.StackLabel]] = true
		}
	}
}

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (again time.Time, err error) {
	for id, at := range l.expires {
		if time.Now().Before(at) {
			again = control.Earlier(again, at)
		} else if err := l.book.Close(ctx, id, false); err != nil {
			return again, err
		}
	}
	delete(l.dirty, "")
	for stack := range l.dirty {
		if err := l.book.transact(ctx, func(tx *store.Tx) error { prune(tx, stack); return nil }); err != nil {
			return again, err
		}
		delete(l.dirty, stack)
	}
	next, err := l.results.round(ctx)
	return control.Earlier(again, next), err
}

// stackExists reports whether a stack has a service or a network. "stack deploy --prune" may remove all services before it creates
// others, but only "stack rm" removes networks.
func stackExists(v *store.View, stack string) bool {
	for name := range last(v.DeploysOf(stack)).Services { // a new leader must not read all services for each stack
		if s := v.ServiceByName(name); s != nil && s.Stack() == stack {
			return true
		}
	}
	return len(Services(v, stack)) > 0 ||
		slices.ContainsFunc(v.Networks(), func(n *store.Network) bool { return n.Spec.Labels[store.StackLabel] == stack })
}

// prune removes what the history of a stack no longer needs.
func prune(tx *store.Tx, stack string) {
	if tx.Deploying(stack) {
		return
	}
	exists, used := stackExists(tx.View, stack), map[string]bool{}
	for _, d := range tx.DeploysOf(stack) {
		if !exists {
			tx.Remove(d)
			continue
		}
		for _, digest := range d.Services {
			used[digest] = true
		}
	}
	for _, r := range tx.RevisionsOf(stack) {
		if !used[r.Digest] {
			tx.Remove(r)
		}
	}
}
