package store

import "context"

// Draft returns a private copy of the store, to be changed through its Local proposer. It records the functions of its
// transactions, so that they can be repeated on the original (TakeSteps). Only one goroutine may use it at a time.
func (s *Store) Draft() *Store {
	d := &Store{&replica{watchers: map[*Watcher]struct{}{}, draft: true}, s.scope}
	s.View(func(v *View) { d.view = *v.Whole().copy() })
	d.view.draft = true
	return d
}

// IsDraft reports whether the store is a draft. No control loop and no node reacts to its changes.
func (s *Store) IsDraft() bool { return s.draft }

// TakeSteps returns the transactions that have succeeded on a draft since the last call, in order.
func (s *Store) TakeSteps() (steps []func(*Tx) error) {
	steps, s.steps = s.steps, nil
	return steps
}

// Atomically lets fn run transactions on a draft of s, and then proposes all their changes as one batch. Like Transact, it tries again
// if anything that fn has read from the draft has changed in s.
func Atomically(ctx context.Context, s *Store, p Proposer, fn func(*Store, Proposer) error) error {
	return commit(ctx, p, maxAttempts, func() (Batch, error) {
		m := &merger{draft: s.Draft(), before: map[objectID]Object{}}
		v := &m.draft.view
		v.reads = querySet{}
		index := v.index
		if err := fn(m.draft, m); err != nil {
			return Batch{}, err
		}
		changes := m.changes()
		return Batch{Changes: changes, Footprint: v.footprint(index, changes)}, nil
	})
}

// merger applies batches to a draft, and remembers what their objects were at first.
type merger struct {
	draft  *Store
	order  []objectID
	before map[objectID]Object // nil for new objects
}

// Propose implements Proposer.
func (m *merger) Propose(ctx context.Context, b Batch) (uint64, error) {
	for _, c := range b.Changes {
		id := objectID{c.Kind, c.Key}
		if _, seen := m.before[id]; !seen {
			m.order, m.before[id] = append(m.order, id), m.draft.view.lookup(c.Kind, c.Key)
		}
	}
	return m.draft.Local().Propose(ctx, b)
}

// changes returns one change for each object.
func (m *merger) changes() (out []Change) {
	for _, id := range m.order {
		old, next := m.before[id], m.draft.view.lookup(id.kind, id.key)
		switch {
		case old != nil && next != nil:
			next = next.clone()
			*next.meta() = *old.meta()
			out = append(out, Change{Action: Update, Kind: id.kind, Key: id.key, Base: Version(old), Object: next, old: old})
		case old != nil:
			out = append(out, Change{Action: Remove, Kind: id.kind, Key: id.key, Base: Version(old), old: old})
		case next != nil:
			out = append(out, Change{Action: Create, Kind: id.kind, Key: id.key, Object: next})
		}
	}
	return out
}

// Local returns a Proposer for a store that is not replicated. Each batch gets the next index.
func (s *Store) Local() Proposer { return localProposer{s} }

type localProposer struct{ store *Store }

// Propose implements Proposer.
func (p localProposer) Propose(_ context.Context, b Batch) (index uint64, err error) {
	p.store.View(func(v *View) { index = v.Index() + 1 })
	return index, p.store.Apply(index, b)
}
