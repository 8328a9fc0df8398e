package consensus

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// stallTime is how long a write may take before the disk counts as hung. Healthy disks under load take up to some seconds. An
	// election must still fit into defaultTimeout, so that a request outlasts the failure.
	stallTime = 5 * time.Second
	// slowWrite is the duration from which a write counts as slow.
	slowWrite = 250 * time.Millisecond
)

// ErrStalled is the cause of a DiskError if the disk hangs.
var ErrStalled = fmt.Errorf("a write has not finished within %v", stallTime)

// diskStatus records whether raft can write to the disk, and how fast.
type diskStatus struct {
	path string
	log  *slog.Logger
	// changed is signalled when a stall begins or ends, and after a slow write. It may be nil.
	changed chan struct{}

	mu sync.Mutex
	// err is the result of the last write.
	err error
	// overdue counts the writes in progress that have taken stallTime. stalled is closed while there is one.
	overdue int
	stalled chan struct{}
	// since is when the current trouble began.
	since time.Time
	// last is the duration of the last write, and slowFor that of all slow writes since the last fast one.
	last, slowFor time.Duration
}

// Trouble returns the reason why this manager cannot write to its disk, or nil if it can.
func (n *Node) Trouble() error {
	_, err := n.disk.status.trouble()
	if err != nil {
		return &DiskError{NodeID: n.cfg.NodeID, Path: n.disk.path, Err: err}
	}
	return nil
}

// DiskError is the error of Trouble.
type DiskError struct {
	NodeID, Path string
	Err          error
}

func (e *DiskError) Error() string {
	return fmt.Sprintf("this manager cannot write to %s: %v", e.Path, e.Err)
}
func (e *DiskError) Unwrap() error { return e.Err }

// Condition returns the error as a node reports it.
func (e *DiskError) Condition() store.Condition {
	return store.Condition{Type: store.DiskUnwritable, Name: e.Path, Error: e.Err.Error()}
}

// sidelined reports whether the other managers have to continue without this one, because it cannot write. It then neither leads nor
// has a leader, since its store falls behind. The only voter keeps its role, and waits for the disk.
func (n *Node) sidelined() bool { return n.Trouble() != nil && !n.alone() }

// alone reports whether no other manager has a vote.
func (n *Node) alone() bool {
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != n.conf.LocalID {
			return false
		}
	}
	return true
}

func (t *diskStatus) trouble() (since time.Time, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.since, t.troubleLocked()
}

func (t *diskStatus) troubleLocked() error {
	if t.err == nil && t.overdue > 0 {
		return ErrStalled
	}
	return t.err
}

// update calls fn with the lock, and logs when trouble begins or ends.
func (t *diskStatus) update(fn func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.troubleLocked()
	fn()
	switch now := t.troubleLocked(); {
	case now != nil && before == nil:
		t.since = time.Now()
		t.log.Error("disk not writable, this manager pauses until it is", "file", t.path, "error", now)
	case now == nil && before != nil:
		t.log.Info("disk writable again", "file", t.path)
	default:
		return
	}
	tick.Wake(t.changed)
}

// record stores the result of a write and returns it.
func (t *diskStatus) record(err error) error {
	t.update(func() { t.err = err })
	return err
}

// watch notices if a write that begins now hangs. The caller calls done when it has ended.
func (t *diskStatus) watch() (done func()) {
	timer := time.AfterFunc(stallTime, func() { t.addOverdue(1) })
	return func() {
		if !timer.Stop() {
			t.addOverdue(-1)
		}
	}
}

func (t *diskStatus) addOverdue(n int) {
	t.update(func() {
		before := t.overdue
		t.overdue += n
		switch {
		case before == 0 && t.overdue == 1:
			close(t.stallLocked())
		case before == 1 && t.overdue == 0:
			t.stalled = nil
		}
	})
}

// stall returns a channel that is closed if a write hangs, or when the next one does.
func (t *diskStatus) stall() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stallLocked()
}

func (t *diskStatus) stallLocked() chan struct{} {
	if t.stalled == nil {
		t.stalled = make(chan struct{})
	}
	return t.stalled
}

func (t *diskStatus) isStalled() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.overdue > 0
}

// measure records the duration of a write.
func (t *diskStatus) measure(began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last = time.Since(began)
	if t.last < slowWrite {
		t.slowFor = 0
		return
	}
	t.slowFor += t.last
	tick.Wake(t.changed)
}

func (t *diskStatus) pace() (last, slowFor time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last, t.slowFor
}

// insist repeats a write until it succeeds. It is for the writes whose failure raft does not survive. Meanwhile this manager does not
// vote, follow or lead.
func (d *disk) insist(write func() error) error {
	const retryDisk = 500 * time.Millisecond
	defer d.status.watch()()
	for {
		err := d.status.record(d.write(write))
		if err == nil || d.stop == nil {
			return err
		}
		select {
		case <-time.After(retryDisk):
		case <-d.stop:
			// Returning would let raft continue with a value that is not stored, or panic. Raft's
			// deferred functions run, so the goroutine ends cleanly.
			runtime.Goexit()
		}
	}
}
