package consensus

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// rememberedWrites is the number of queries whose last write is known at least. An attempt that has read an earlier state is stale.
const rememberedWrites = 1 << 15

// sequencer makes the transactions of one term serializable. The leader asks it before it appends a batch, so the log and the replicas
// know nothing of it.
//
// Transactions that conflict take turns in the order of their arrival, and all others pass. One whose reads are stale when its turn comes
// keeps its place for the next attempt. So it succeeds then, however much others write, unless it reads something else.
type sequencer struct {
	term uint64
	// ended is closed when this manager no longer leads.
	ended chan struct{}

	mu    sync.Mutex
	queue []*ticket
	// recent and older have the index of the last write, by query. Writes up to floor are forgotten, and newest is the last one.
	recent, older map[uint64]uint64
	floor, newest uint64
	// olderEnd is the last write in older.
	olderEnd uint64
}

// ticket is the place of an attempt in the queue.
type ticket struct {
	*store.Footprint
	// appending is set from its turn until its batch is applied.
	appending bool
	// expiry is set while the place is held for the next attempt.
	expiry *time.Timer
	left   chan struct{} // closed when it leaves the queue
}

// newSequencer returns the sequencer of a leader that has applied all earlier entries, the last of which has this index.
func newSequencer(term, index uint64) *sequencer {
	return &sequencer{term: term, ended: make(chan struct{}), recent: map[uint64]uint64{}, floor: index, newest: index, olderEnd: index}
}

// run calls apply when it is the attempt's turn. apply must return only when its batch is applied, or the term has ended. For an attempt
// with stale reads, run returns an outcome with codeStale and the index that the next one has to read.
func (s *sequencer) run(ctx context.Context, f *store.Footprint, apply func() (outcome, error)) (outcome, error) {
	t := s.enter(f)
	for {
		blocker, stale := s.takeTurn(t)
		if stale != nil {
			return *stale, nil
		}
		if blocker == nil {
			break
		}
		var err error
		select {
		case <-blocker.left:
			continue
		case <-s.ended:
			err = errNotLeader()
		case <-ctx.Done():
			err = ctx.Err()
		}
		s.leave(t)
		return outcome{}, err
	}
	defer s.leave(t)
	o, err := apply()
	if err == nil && o.Code == "" {
		s.recordWrites(f.Writes, o.Index)
	}
	return o, err
}

// enter adds an attempt to the queue: in the place that is held for it, or else at the end.
func (s *sequencer) enter(f *store.Footprint) *ticket {
	t := &ticket{Footprint: f, left: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.releaseLocked(f.Transaction)
	s.queue = slices.Insert(s.queue, at, t)
	return t
}

// takeTurn returns a ticket for which t has to wait. If there is none, it refuses t with an outcome, or lets it append.
func (s *sequencer) takeTurn(t *ticket) (blocker *ticket, stale *outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ahead := false
	for _, other := range slices.Backward(s.queue) {
		// A proposal that is sent twice waits for its first copy. If it is stale then, its proposer finds the outcome of that copy.
		if (ahead || other.appending) && (other.Transaction == t.Transaction || other.Conflicts(t.Footprint)) {
			return other, nil
		}
		ahead = ahead || other == t
	}
	if t.Index < s.floor || slices.ContainsFunc(t.Reads, func(q uint64) bool { return max(s.recent[q], s.older[q]) > t.Index }) {
		t.expiry = time.AfterFunc(t.Hold, func() { s.leave(t) })
		return nil, &outcome{Index: s.newest, Code: codeStale}
	}
	t.appending = true
	return nil, nil
}

func (s *sequencer) recordWrites(writes store.Queries, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.recent) >= rememberedWrites {
		s.floor, s.olderEnd = s.olderEnd, s.newest
		s.older, s.recent = s.recent, map[uint64]uint64{}
	}
	for _, q := range writes {
		s.recent[q] = max(s.recent[q], index)
	}
	s.newest = max(s.newest, index)
}

func (s *sequencer) leave(t *ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := slices.Index(s.queue, t); at >= 0 {
		s.removeLocked(at)
	}
}

// release gives up the place that is held for a transaction.
func (s *sequencer) release(transaction uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked(transaction)
}

// releaseLocked returns the position of the place, or the end of the queue if none was held.
func (s *sequencer) releaseLocked(transaction uint64) int {
	at := slices.IndexFunc(s.queue, func(t *ticket) bool { return t.Transaction == transaction && t.expiry != nil })
	if at < 0 {
		return len(s.queue)
	}
	s.queue[at].expiry.Stop()
	s.removeLocked(at)
	return at
}

func (s *sequencer) removeLocked(at int) {
	close(s.queue[at].left)
	s.queue = slices.Delete(s.queue, at, at+1)
}
