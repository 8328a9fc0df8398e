package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// maxAttempts limits the retries of Transact. After that many conflicts the caller should start
// again with the current state.
const maxAttempts = 20

// Limits of Footprint.Hold. It covers the way to the leader and back, and twice the time that the last attempt has taken.
const minHold, maxHold = time.Second, 5 * time.Second

// Transact calls fn with the current state and proposes the changes that it collects. Transactions are serializable: if another one has
// written anything that fn has read through tx, Transact tries again. So fn may run several times and must have no other effects. If fn
// returns an error, nothing is proposed.
func Transact(ctx context.Context, s *Store, p Proposer, fn func(*Tx) error) error {
	return s.transact(ctx, p, maxAttempts, fn)
}

// TransactOnce is Transact without retries. After a conflict it returns ErrSequence. It may never succeed while others keep writing.
func TransactOnce(ctx context.Context, s *Store, p Proposer, fn func(*Tx) error) error {
	return s.transact(ctx, p, 1, fn)
}

func (s *Store) transact(ctx context.Context, p Proposer, attempts int, fn func(*Tx) error) error {
	err := commit(ctx, p, attempts, func() (Batch, error) { return s.collect(fn) })
	if err == nil && s.draft {
		s.steps = append(s.steps, fn)
	}
	return err
}

// collect returns the changes that fn makes of the current state.
func (s *Store) collect(fn func(*Tx) error) (Batch, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	v := s.view
	if !s.draft { // a draft has no rivals, and that of Atomically records all its reads
		v.reads = querySet{}
	}
	tx := &Tx{View: v.within(s.scope).forTransaction()}
	defer func() { tx.View = nil }()
	err := fn(tx)
	if err == nil && s.scope != nil {
		err = s.scope.Check(tx)
	}
	b := Batch{Changes: tx.changes}
	if err == nil && len(b.Changes) > 0 && !s.draft {
		b.Footprint = v.footprint(v.index, b.Changes)
	}
	return b, err
}

// commit proposes the batch that prepare returns, and starts over after a conflict.
func commit(ctx context.Context, p Proposer, attempts int, prepare func() (Batch, error)) error {
	id := rand.Uint64()
	var stale *StaleError
	for {
		began := time.Now()
		b, err := prepare()
		if err != nil || len(b.Changes) == 0 {
			if stale != nil {
				stale.Release()
			}
			return err
		}
		attempts--
		if b.Footprint != nil && attempts > 0 {
			b.Footprint.Hold = min(minHold+2*time.Since(began), maxHold)
		}
		if b.Footprint != nil {
			b.Footprint.Transaction = id
		}
		b.Time = time.Now().UTC()
		_, err = p.Propose(ctx, b)
		if attempts == 0 || !errors.Is(err, ErrSequence) {
			return err
		}
		stale, _ = errors.AsType[*StaleError](err)
	}
}
