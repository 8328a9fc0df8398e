package liveness

import (
	"maps"
	"sync"
	"time"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// ledger records the last heartbeat of each node and the network revisions that its kernel holds.
// On the leader, leases depend on it. Followers collect in it what they relay to the leader.
type ledger struct {
	// id is different for each process, so that followers notice a new leader.
	id string
	// ignoreAfterDown is how long heartbeats of a node are ignored after it was marked down.
	// Relayed ones may have been sent before.
	ignoreAfterDown time.Duration

	mu    sync.Mutex
	nodes map[string]*entry
	// acksChanged is closed and replaced when a node acknowledges something new.
	acksChanged chan struct{}
}

type entry struct {
	lastHeartbeat time.Time // zero if there was none
	grace         time.Time // start of the lease if there was no heartbeat since
	ignoreUntil   time.Time // earlier heartbeats are ignored
	// ack came from the node itself, at ackedAt. relayed has revisions that a follower has sent since, or is nil. They may be older
	// than ack, if the node has just left that follower.
	ack     protocol.Ack
	ackedAt time.Time
	relayed map[string]uint64
	witness testimony

	newHeartbeat, newAcks, newTestimony bool // not relayed yet
}

// revisions returns the revisions that arrived last. The map is never modified.
func (e *entry) revisions() map[string]uint64 {
	if e.relayed != nil {
		return e.relayed
	}
	return e.ack.Networks
}

func newLedger(ignoreAfterDown time.Duration) *ledger {
	return &ledger{id: store.NewID(), ignoreAfterDown: ignoreAfterDown, nodes: map[string]*entry{}, acksChanged: make(chan struct{})}
}

func (l *ledger) entryLocked(node string) *entry {
	e := l.nodes[node]
	if e == nil {
		e = &entry{}
		l.nodes[node] = e
	}
	return e
}

// recordHeartbeat records a heartbeat. It reports whether the one before was more than a lease ago,
// so that the node's state may have to change at once.
func (l *ledger) recordHeartbeat(node string, now time.Time, lease time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	if now.Before(e.ignoreUntil) {
		return false
	}
	was := e.lastHeartbeat
	e.lastHeartbeat, e.newHeartbeat = now, true
	e.witness, e.newTestimony = testimony{}, false
	return now.Sub(was) > lease
}

func (l *ledger) recordTestimony(node string, t testimony) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	e.witness, e.newTestimony = t, true
}

func (l *ledger) testimonyOf(node string) testimony {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.nodes[node]; e != nil {
		return e.witness
	}
	return testimony{}
}

// recordAck records an acknowledgement from a node, and reports whether its revisions changed.
func (l *ledger) recordAck(node string, a protocol.Ack, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	if e.ackedAt = now; a.Same {
		return false
	}
	before := e.revisions()
	e.ack, e.relayed = a, nil
	return l.announceLocked(e, before)
}

// recordRelayed records the revisions that a node has acknowledged to a follower.
func (l *ledger) recordRelayed(node string, networks map[string]uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	before := e.revisions()
	if e.relayed = networks; networks == nil {
		e.relayed = map[string]uint64{}
	}
	l.announceLocked(e, before)
}

// announceLocked wakes the callers of NextAck if the revisions of e have changed, and reports whether they have.
func (l *ledger) announceLocked(e *entry, before map[string]uint64) bool {
	e.newAcks = true
	if maps.Equal(before, e.revisions()) {
		return false
	}
	close(l.acksChanged)
	l.acksChanged = make(chan struct{})
	return true
}

// NextAck returns a channel that is closed when a node acknowledges something new.
func (l *ledger) NextAck() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acksChanged
}

// Acked returns the revision of a network that a node has acknowledged, or zero if there is none.
func (l *ledger) Acked(node, network string) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.nodes[node]; e != nil {
		return e.revisions()[network]
	}
	return 0
}

// LastAck returns what a node has last acknowledged to this manager and when, or zero values if it never has.
func (l *ledger) LastAck(node string) (protocol.Ack, time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.nodes[node]; e != nil {
		return e.ack, e.ackedAt
	}
	return protocol.Ack{}, time.Time{}
}

// markDown records that a node was marked down. Only later heartbeats bring it back.
func (l *ledger) markDown(node string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	e.lastHeartbeat, e.grace, e.ignoreUntil = time.Time{}, time.Time{}, now.Add(l.ignoreAfterDown)
	e.newHeartbeat = false
}

func (l *ledger) forget(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.nodes, node)
}

// startGrace starts a new lease for all nodes.
func (l *ledger) startGrace(nodes []string, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range nodes {
		l.entryLocked(id).grace = now
	}
}

// lastHeartbeat returns the time of a node's last heartbeat, or zero if there was none, and the
// start of its lease. The lease of an unknown node starts now.
func (l *ledger) lastHeartbeat(node string, now time.Time) (beat, since time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	if e.lastHeartbeat.IsZero() && e.grace.IsZero() {
		e.grace = now
	}
	since = e.grace
	if e.lastHeartbeat.After(since) {
		since = e.lastHeartbeat
	}
	return e.lastHeartbeat, since
}

// takeNew returns what was recorded since the last call.
func (l *ledger) takeNew() relayRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := relayRequest{Acks: map[string]map[string]uint64{}, Witnessed: map[string][]string{}}
	for id, e := range l.nodes {
		if e.newHeartbeat {
			out.Beats = append(out.Beats, id)
		}
		if e.newAcks {
			out.Acks[id] = e.revisions()
		}
		if e.newTestimony {
			out.Witnessed[id] = e.witness.failed
		}
		e.newHeartbeat, e.newAcks, e.newTestimony = false, false, false
	}
	return out
}

// resendAcks makes takeNew return the acknowledgements of nodes again.
func (l *ledger) resendAcks(nodes []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range nodes {
		e := l.entryLocked(id)
		e.newAcks = e.revisions() != nil
	}
}

// putBack undoes takeNew for acknowledgements that were not sent. Heartbeats are not sent again,
// because the leader would take them for new ones.
func (l *ledger) putBack(r relayRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range r.Acks {
		l.entryLocked(id).newAcks = true
	}
}
