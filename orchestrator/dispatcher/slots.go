package dispatcher

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// slots limits how many sessions work at a time. The others wait without being runnable. Go's scheduler has no priorities: if a
// commit woke a thousand sessions at once, raft's heartbeats would wait behind all of them, and the manager would lose its leadership.
type slots chan struct{}

// How long a session may keep a slot, so that nodes that read slowly do not delay others.
const (
	maxStartTime = 250 * time.Millisecond
	maxSendTime  = 50 * time.Millisecond
)

// newStartSlots returns the slots for first messages, one per processor. These have the full state of the cluster, so they are
// expensive, and hundreds of nodes need one at once when another manager fails.
func newStartSlots() slots { return make(slots, runtime.GOMAXPROCS(0)) }

// newSendSlots returns the slots for all other messages. Eight for each processor keep it busy while sessions wait for their writes.
func newSendSlots() slots { return make(slots, 8*runtime.GOMAXPROCS(0)) }

// hold runs f in a slot that the caller has taken. It frees the slot when f returns, or after limit.
func (s slots) hold(limit time.Duration, f func() error) error {
	release := sync.OnceFunc(func() { <-s })
	defer release()
	defer time.AfterFunc(limit, release).Stop()
	return f()
}

// crowded reports whether this manager has enough sessions to delay its other work.
func (d *Dispatcher) crowded() bool { return d.sessionCount() > cap(d.sendSlots) }

// maxElectionWait limits awaitElection. Nodes wait five seconds for the first message.
const maxElectionWait = 2 * time.Second

// awaitElection delays the start of a session while the managers elect a leader. The nodes of the failed one arrive just then, and their
// first messages would take the processors from the election. They lose nothing, since no task changes without a leader.
func (d *Dispatcher) awaitElection(ctx context.Context) {
	if d.cfg.Electing == nil || !d.crowded() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, maxElectionWait)
	defer cancel()
	for d.cfg.Electing() && tick.Wait(ctx, d.cfg.Coalesce) {
	}
}

// inSendSlot waits for a slot and runs f in it.
func (d *Dispatcher) inSendSlot(ctx context.Context, f func() error) error {
	if !d.crowded() {
		return f() // without a timer, which would wake an idle manager once more
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case d.sendSlots <- struct{}{}:
		return d.sendSlots.hold(maxSendTime, f)
	}
}

// sendFirst waits for a slot and sends the full state. While it waits it sends heartbeats, so that
// the node does not leave.
func (d *Dispatcher) sendFirst(ctx context.Context, s *session, send func(*protocol.Message) error) error {
	idle := time.NewTimer(d.untilHeartbeat())
	defer idle.Stop()
	for waiting := true; waiting; {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case d.startSlots <- struct{}{}:
			waiting = false
		case <-idle.C:
			if err := send(&protocol.Message{Heartbeat: d.liveness.Period()}); err != nil {
				return err
			}
			idle.Reset(d.untilHeartbeat())
		}
	}
	d.awaitElection(ctx)
	return d.startSlots.hold(maxStartTime, func() error { return d.sendChanges(s, send) })
}
