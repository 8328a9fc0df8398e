// Package store is the replicated state machine of the control plane. It contains the
// objects of the cluster, their indexes, and an ordered stream of changes.
//
// The objects embed Docker's API types and add fields of their own. Stored objects are
// immutable. To change one, copy it, change the copy and propose it.
//
// A caller reads a view and collects changes in a Tx. Each change contains the version of the
// object that it is based on (Transact). A Proposer replicates the changes as one Batch, and every
// manager calls Apply with the same batches in the same order. Apply is total and deterministic. If
// a base version is outdated or a name already exists, every replica rejects the whole batch with
// the same error. Watchers receive the changes in the order of the commits.
//
// A transaction also records what it reads, and the leader refuses its batch if any of that has changed (footprint.go). So a rule that
// spans objects holds if one transaction checks it and makes the change.
//
// One table declares the kinds of objects (kinds.go). A kind may be stored once the cluster has
// reached its level (level.go).
//
// Updates in the log contain only the changed fields (patch.go), encoded in CBOR (codec.go).
//
//	STATE            OWNER
//	tables, indexes  Store.mu; written only by Apply, Restore
//	watchers         Store.mu
package store

import (
	"fmt"
	"sync"
)

// Store is a replica of the cluster state.
type Store struct {
	*replica
	scope Scope // nil unless the Store is from Within
}

type replica struct {
	mu       sync.RWMutex
	view     View
	watchers map[*Watcher]struct{}

	copying sync.Mutex // held during WatchCopy

	draft bool
	steps []func(*Tx) error // of a draft
}

// New returns an empty store.
func New() *Store {
	return &Store{replica: &replica{view: newView(), watchers: map[*Watcher]struct{}{}}}
}

// View calls fn with the current state. The state does not change during the call, so fn must
// be short and must not call other methods of the store.
func (s *Store) View(fn func(*View)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	fn(s.view.within(s.scope))
}

// Changed returns the raft index of the newest commit that watchers get.
func (s *Store) Changed() (index uint64) {
	s.View(func(v *View) { index = v.Changed() })
	return index
}

// Apply applies a committed batch. If it returns an error, the batch was rejected, and every
// replica rejects it with the same error.
func (s *Store) Apply(index uint64, b Batch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.index = index
	if err := s.view.check(b); err != nil {
		return err
	}
	events := make([]Event, 0, len(b.Changes))
	for _, c := range b.Changes {
		old := s.view.lookup(c.Kind, c.Key)
		e := Event{Action: c.Action, Old: old}
		s.view.keepUnknown(c)
		if c.Action == Remove {
			s.view.noteEdit(c, old, nil)
			s.view.tableOf(c.Kind).remove(c.Key)
			s.view.noteFile(index, old, nil)
		} else {
			o := c.result(old)
			s.view.noteEdit(c, old, o)
			m := o.meta()
			m.Version.Index, m.UpdatedAt = index, b.Time
			m.CreatedAt = b.Time
			if old != nil {
				m.CreatedAt = old.meta().CreatedAt
			}
			s.view.put(o)
			s.view.noteFile(index, old, o)
			e.New = o
		}
		events = append(events, e)
	}
	s.view.changed = index
	s.notifyLocked(Commit{Index: index, Time: b.Time, Events: events})
	return nil
}

// result returns the object after the change. The store owns it.
func (c Change) result(old Object) Object {
	if c.patch != nil {
		return c.patch.apply(old)
	}
	return c.Object.clone()
}

// check returns an error if a batch is based on an outdated state. A batch may change each
// object only once.
func (v *View) check(b Batch) error {
	seen, names := make(map[objectID]bool, len(b.Changes)), map[objectID]bool{}
	for _, c := range b.Changes {
		if seen[objectID{c.Kind, c.Key}] {
			return fmt.Errorf("%s %s is changed twice in one batch: %w", c.Kind, c.Key, ErrSequence)
		}
		seen[objectID{c.Kind, c.Key}] = true
		old := v.lookup(c.Kind, c.Key)
		switch {
		case c.Action == Create && old != nil && c.Kind == KindSpec: // another transaction has taken the number
			return fmt.Errorf("%s %s: %w", c.Kind, c.Key, ErrSequence)
		case c.Action == Create && old != nil:
			return fmt.Errorf("%s %s: %w", c.Kind, c.Key, ErrExists)
		case c.Action != Create && (old == nil || old.meta().Version.Index != c.Base):
			return fmt.Errorf("%s %s: %w", c.Kind, c.Key, ErrSequence)
		}
		if c.Action == Create {
			name, taken := v.tableOf(c.Kind).nameOf(c.Object)
			if name != "" && (taken || names[objectID{c.Kind, name}]) {
				return fmt.Errorf("%s %s: %w", c.Kind, name, ErrNameConflict)
			}
			names[objectID{c.Kind, name}] = true
		}
	}
	return nil
}
