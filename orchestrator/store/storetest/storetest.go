// Package storetest provides a store without raft for tests. Batches are applied at once, in
// the order in which they are proposed.
package storetest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// Proposer applies batches to its store.
type Proposer struct {
	mu    sync.Mutex
	store *store.Store
	index uint64
	// refuse, if set, is called before each batch.
	refuse func(store.Batch) error
}

// New returns an empty store and its proposer.
func New() (*store.Store, *Proposer) {
	s := store.New()
	return s, &Proposer{store: s}
}

// Propose implements store.Proposer.
func (p *Proposer) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.refuse != nil {
		if err := p.refuse(b); err != nil {
			return 0, err
		}
	}
	// Encode and decode the batch as raft does, so that tests notice what is lost.
	data, err := b.Encode()
	if err != nil {
		return 0, err
	}
	if b, err = store.DecodeBatch(data); err != nil {
		return 0, err
	}
	p.index++
	return p.index, p.store.Apply(p.index, b)
}

// Refuse calls fn for each further batch. If fn returns an error, Propose returns it and does
// not apply the batch. A nil fn accepts all batches again.
func (p *Proposer) Refuse(fn func(store.Batch) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refuse = fn
}

// Do runs a transaction and fails the test if it is rejected.
func Do(t testing.TB, s *store.Store, p store.Proposer, fn func(*store.Tx)) {
	t.Helper()
	err := store.Transact(context.Background(), s, p, func(tx *store.Tx) error {
		fn(tx)
		return nil
	})
	if err != nil {
		t.Fatalf("transaction: %v", err)
	}
}

// Create adds objects to the store.
func Create(t testing.TB, s *store.Store, p store.Proposer, objects ...store.Object) {
	t.Helper()
	Do(t, s, p, func(tx *store.Tx) {
		for _, o := range objects {
			tx.Create(o)
		}
	})
}

// Until waits until ok returns true for the state. It fails the test after 10 seconds.
func Until(t testing.TB, s *store.Store, what string, ok func(*store.View) bool) {
	t.Helper()
	held := false
	w := s.Watch(func(v *store.View) { held = ok(v) })
	defer w.Close()
	deadline := time.NewTimer(10 * time.Second)
	defer deadline.Stop()
	for !held {
		select {
		case <-w.C:
			s.View(func(v *store.View) { held = ok(v) })
		case <-deadline.C:
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// Interrupted returns a proposer that calls meanwhile before the first batch, as if another
// manager changed the state between the reads and the write of a transaction.
func Interrupted(p store.Proposer, meanwhile func()) store.Proposer {
	return interrupted{p, sync.OnceFunc(meanwhile)}
}

type interrupted struct {
	store.Proposer
	meanwhile func()
}

// Propose implements store.Proposer.
func (p interrupted) Propose(ctx context.Context, b store.Batch) (uint64, error) {
	p.meanwhile()
	return p.Proposer.Propose(ctx, b)
}
