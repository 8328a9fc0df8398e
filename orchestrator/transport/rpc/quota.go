package rpc

import (
	"container/list"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// quota limits the number of open connections, in total and per peer.
type quota struct {
	perPeer, total int // zero means no limit
	// grace is how long a connection is protected. If there is no free slot for a new connection,
	// the oldest unprotected one is closed. If grace is zero, the new connection is rejected
	// instead.
	grace time.Duration
	// memory is the memory budget of each peer for requests. Zero means no budget.
	memory int64

	mu    sync.Mutex
	peers map[string]*peerUsage
	slots list.List // of *slot, the oldest first
}

// peerUsage is what a peer currently uses.
type peerUsage struct {
	conns  int
	memory *semaphore.Weighted
}

// slot is the place of one connection in a quota.
type slot struct {
	quota   *quota
	peer    string
	conn    net.Conn
	since   time.Time
	memory  *semaphore.Weighted // nil if there is no budget
	element *list.Element       // nil after release
}

// acquire returns a slot for a connection of a peer, or nil if there is none.
func (q *quota) acquire(peer string, conn net.Conn) *slot {
	q.mu.Lock()
	oldest, ok := q.findSlotLocked(peer)
	if !ok {
		q.mu.Unlock()
		return nil
	}
	if oldest != nil {
		q.releaseLocked(oldest)
	}
	u := q.peers[peer]
	if u == nil {
		u = &peerUsage{}
		if q.memory > 0 {
			u.memory = semaphore.NewWeighted(q.memory)
		}
		if q.peers == nil {
			q.peers = map[string]*peerUsage{}
		}
		q.peers[peer] = u
	}
	u.conns++
	p := &slot{quota: q, peer: peer, conn: conn, since: time.Now(), memory: u.memory}
	p.element = q.slots.PushBack(p)
	q.mu.Unlock()
	if oldest != nil {
		oldest.conn.Close()
	}
	return p
}

// findSlotLocked reports whether a connection of peer can be accepted, and which one has to be
// closed for it, if any.
func (q *quota) findSlotLocked(peer string) (oldest *slot, ok bool) {
	u := q.peers[peer]
	peerFull := q.perPeer > 0 && u != nil && u.conns >= q.perPeer
	if !peerFull && (q.total == 0 || q.slots.Len() < q.total) {
		return nil, true
	}
	for e := q.slots.Front(); e != nil && q.grace > 0; e = e.Next() {
		p := e.Value.(*slot) //nolint:forcetypeassert // the list contains nothing else
		if time.Since(p.since) < q.grace {
			break
		}
		if !peerFull || p.peer == peer {
			return p, true
		}
	}
	return nil, false
}

// release frees the slot. It may be called more than once, and on nil.
func (p *slot) release() {
	if p == nil {
		return
	}
	p.quota.mu.Lock()
	defer p.quota.mu.Unlock()
	p.quota.releaseLocked(p)
}

func (q *quota) releaseLocked(p *slot) {
	if p.element == nil {
		return
	}
	q.slots.Remove(p.element)
	p.element = nil
	if u := q.peers[p.peer]; u.conns > 1 {
		u.conns--
	} else {
		delete(q.peers, p.peer)
	}
}
