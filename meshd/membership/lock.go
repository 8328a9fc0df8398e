package membership

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// resumeTimeout is how long requests to the swarm's API wait for the first attempt to resume, and for a change that the node
	// makes by itself.
	resumeTimeout = 10 * time.Second
	// ownPoll is how often a request checks whether the node has ended its own change.
	ownPoll = 20 * time.Millisecond
)

// changeLock allows one change of the membership at a time. There are three kinds:
//   - A request of a user. It is refused while another request is in progress.
//   - The daemon resumes the membership on disk. Requests wait for the first attempt.
//   - The node restarts because its role or address has changed. Requests wait up to resumeTimeout. A forced request to leave
//     interrupts it.
type changeLock struct {
	op sync.Mutex // held during a change
	// resuming is true while resume holds op or waits for it.
	resuming atomic.Bool
	// resumed is closed after the first attempt to resume.
	resumed chan struct{}

	mu sync.Mutex
	// endOwn interrupts the change that the node makes by itself. It is nil if there is none.
	endOwn context.CancelFunc
}

// request locks for a request of a user. It returns errBusy if another request is in progress.
func (l *changeLock) request(ctx context.Context) (release func(), err error) {
	if !l.awaitResume(ctx) {
		return nil, errBusy
	}
	if l.resuming.Load() {
		l.op.Lock()
		return l.op.Unlock, nil
	}
	own := true
	for until := time.Now().Add(resumeTimeout); !l.op.TryLock(); <-time.After(ownPoll) {
		before := own // setOwn is called shortly after op is locked, and shortly before it is unlocked
		if own = l.isOwn(); !own && !before || time.Now().After(until) {
			return nil, errBusy
		}
	}
	return l.op.Unlock, nil
}

// resume locks for an attempt to resume the membership on disk.
func (l *changeLock) resume() (release func()) {
	l.resuming.Store(true)
	l.op.Lock()
	return func() {
		l.op.Unlock()
		l.resuming.Store(false)
	}
}

// own locks for a change that the node makes by itself. interrupt cancels the returned context, since the managers that the change
// needs may be gone.
func (l *changeLock) own(ctx context.Context) (_ context.Context, release func()) {
	l.op.Lock()
	ctx, cancel := context.WithCancel(ctx)
	l.setOwn(cancel)
	return ctx, func() {
		cancel()
		l.setOwn(nil)
		l.op.Unlock()
	}
}

func (l *changeLock) setOwn(end context.CancelFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endOwn = end
}

func (l *changeLock) isOwn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.endOwn != nil
}

// interrupt cancels a change that the node makes by itself, if there is one.
func (l *changeLock) interrupt() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.endOwn != nil {
		l.endOwn()
	}
}

// awaitResume waits until the first attempt to resume has ended, and reports whether it has.
func (l *changeLock) awaitResume(ctx context.Context) bool {
	patience := time.NewTimer(resumeTimeout)
	defer patience.Stop()
	select {
	case <-l.resumed:
		return true
	case <-ctx.Done():
	case <-patience.C:
	}
	return false
}

// triedToResume reports whether the first attempt to resume has ended.
func (l *changeLock) triedToResume() bool {
	select {
	case <-l.resumed:
		return true
	default:
		return false
	}
}
