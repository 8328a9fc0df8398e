package liveness

import (
	"maps"
	"sync"
	"time"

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
	acks          map[string]uint64

	newHeartbeat, newAcks bool // not relayed yet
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
	return now.Sub(was) > lease
}

// recordAck records the network revisions that a node's kernel holds, and reports whether they
// changed.
func (l *ledger) recordAck(node string, networks map[string]uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.entryLocked(node)
	e.newAcks = true
	if maps.Equal(e.acks, networks) {
		return false
	}
	e.acks = maps.Clone(networks)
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
		return e.acks[network]
	}
	return 0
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
	out := relayRequest{Acks: map[string]map[string]uint64{}}
	for id, e := range l.nodes {
		if e.newHeartbeat {
			out.Beats = append(out.Beats, id)
		}
		if e.newAcks {
			out.Acks[id] = e.acks // never modified, only replaced
		}
		e.newHeartbeat, e.newAcks = false, false
	}
	return out
}

// resendAcks makes takeNew return the acknowledgements of nodes again.
func (l *ledger) resendAcks(nodes []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range nodes {
		e := l.entryLocked(id)
		e.newAcks = e.acks != nil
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
