package consensus

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/orchestrator/store"
)

// fsm applies committed entries to the store. Raft calls Apply, Snapshot and Restore from one
// goroutine.
type fsm struct {
	store *store.Store
	fatal func(error)
	stop  <-chan struct{}

	recent *recentProposals // used by raft's goroutine only

	mu       sync.Mutex // protects the fields below
	applied  uint64     // index of the last applied entry
	advanced chan struct{}
	waiters  map[proposalID]chan outcome
	failed   error
	// proposed has the decoded entries that this node proposes as the leader, by their first byte in memory, so that it decodes
	// each entry once.
	proposed map[*byte]decodedEntry
}

type decodedEntry struct {
	id    proposalID
	batch store.Batch
}

func newFSM(s *store.Store, fatal func(error), stop <-chan struct{}) *fsm {
	if fatal == nil {
		fatal = func(error) {}
	}
	return &fsm{store: s, fatal: fatal, stop: stop, recent: newRecent(), waiters: map[proposalID]chan outcome{}, proposed: map[*byte]decodedEntry{}}
}

// Apply implements raft.FSM.
func (f *fsm) Apply(l *raft.Log) any {
	if f.failure() != nil {
		<-f.stop
		return nil
	}
	id, b, err := f.decode(l.Data)
	if err != nil {
		f.halt(fmt.Errorf("log entry %d: %w", l.Index, err))
		<-f.stop
		return nil
	}
	o, again := f.recent.byID[id]
	if !again {
		o = newOutcome(l.Index, f.store.Apply(l.Index, b))
		f.recent.add(id, o)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceLocked(l.Index)
	if w := f.waiters[id]; w != nil {
		w <- o
		delete(f.waiters, id)
	}
	return o
}

// propose decodes an entry that the leader is about to append. Apply uses the result if it gets the same entry before forget is called.
func (f *fsm) propose(entry []byte) (forget func(), err error) {
	id, b, err := decodeEntry(entry)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.proposed[&entry[0]] = decodedEntry{id, b}
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.proposed, &entry[0])
	}, nil
}

// decode returns the content of a log entry.
func (f *fsm) decode(data []byte) (proposalID, store.Batch, error) {
	if len(data) > 0 {
		f.mu.Lock()
		e, known := f.proposed[&data[0]]
		f.mu.Unlock()
		if known {
			return e.id, e.batch, nil
		}
	}
	return decodeEntry(data)
}

// halt stops this replica, because it would diverge from the others.
func (f *fsm) halt(err error) {
	err = fmt.Errorf("consensus: replica halted: %w", err)
	f.mu.Lock()
	first := f.failed == nil
	if first {
		f.failed = err
	}
	f.mu.Unlock()
	if first {
		f.fatal(err)
	}
}

func (f *fsm) failure() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failed
}

func (f *fsm) advanceLocked(index uint64) {
	f.applied = index
	if f.advanced != nil {
		close(f.advanced)
		f.advanced = nil
	}
}

// register returns a channel that receives the outcome of a proposal when it is applied.
func (f *fsm) register(id proposalID) <-chan outcome {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := make(chan outcome, 1)
	f.waiters[id] = c
	return c
}

func (f *fsm) unregister(id proposalID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.waiters, id)
}

func (f *fsm) appliedIndex() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.applied
}

// wait waits until the entry at index has been applied here.
func (f *fsm) wait(ctx context.Context, index uint64) error {
	for {
		f.mu.Lock()
		if f.applied >= index {
			f.mu.Unlock()
			return nil
		}
		if f.advanced == nil {
			f.advanced = make(chan struct{})
		}
		advanced := f.advanced
		f.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		case <-f.stop:
			return errStopped()
		}
	}
}

// Snapshot implements raft.FSM.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.failure(); err != nil {
		return nil, err
	}
	return &snapshot{
		head:  snapshotHead{Format: snapshotFormat, Applied: f.appliedIndex(), Recent: f.recent.list()},
		write: f.store.Snapshot(),
	}, nil
}

// Restore implements raft.FSM.
func (f *fsm) Restore(rc io.ReadCloser) error {
	defer rc.Close()
	if err := f.failure(); err != nil {
		return err // raft tries an older snapshot, and would panic if the log does not reach back to it
	}
	if err := f.restore(rc); err != nil {
		f.halt(err)
		return err
	}
	return nil
}

func (f *fsm) restore(r io.Reader) error {
	br := bufio.NewReader(r)
	line, err := br.ReadBytes('\n')
	if err != nil {
		return fmt.Errorf("read snapshot header: %w", err)
	}
	h, err := decodeHead(line)
	if err != nil {
		return err
	}
	if err := f.store.Restore(br); err != nil {
		return err
	}
	f.recent = newRecent()
	for _, r := range h.Recent {
		f.recent.add(r.ID, r.Outcome)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.advanceLocked(h.Applied)
	for id, w := range f.waiters {
		if o, ok := f.recent.byID[id]; ok {
			w <- o
			delete(f.waiters, id)
		}
	}
	return nil
}

type snapshot struct {
	head  snapshotHead
	write func(io.Writer) error
}

// Persist implements raft.FSMSnapshot.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	w := bufio.NewWriterSize(sink, 64<<10)
	err := json.NewEncoder(w).Encode(s.head)
	if err == nil {
		err = s.write(w)
	}
	if err == nil {
		err = w.Flush()
	}
	if err != nil {
		sink.Cancel() // the first error is the cause
		return err
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (*snapshot) Release() {}
