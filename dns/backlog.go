package dns

import "net/netip"

const (
	// maxBacklog limits the size of a backlog, in units of unitSize bytes. Each query takes at least one unit.
	maxBacklog = 4096
	unitSize   = 512
)

// backlog holds queries that one socket has received and not answered yet. Clients are served round-robin, so a query waits for only a few
// queries of another client, however many that client sends. The zero value is empty.
type backlog struct {
	clients map[netip.Addr]*clientQueue
	// last is the client that is served last. Its next field points to the one that is served first.
	last *clientQueue
	used int
	// spareQueues and spareQueries are free lists, linked by next.
	spareQueues  *clientQueue
	spareQueries *waitingQuery
}

// clientQueue holds the queries of one client, oldest first.
type clientQueue struct {
	client      netip.Addr
	first, last *waitingQuery
	used        int
	next        *clientQueue
}

type waitingQuery struct {
	packet []byte
	from   rawAddr
	next   *waitingQuery
}

func (q *waitingQuery) units() int { return 1 + len(q.packet)/unitSize }

func (b *backlog) empty() bool { return b.last == nil }

// add appends a query to its client's queue. It returns false if there is no room. A client may use only as much space as it leaves free, so
// there is always room for others.
func (b *backlog) add(client netip.Addr, packet []byte, from *rawAddr) bool {
	l := b.last // usually there is one busy client
	if l == nil || l.client != client {
		l = b.clients[client]
	}
	taken := 0
	if l != nil {
		taken = l.used
	}
	if units := 1 + len(packet)/unitSize; taken+units > maxBacklog-b.used {
		return false
	}
	if l == nil {
		l = b.join(client)
	}
	q := b.spareQueries
	if q == nil {
		q = &waitingQuery{}
	} else {
		b.spareQueries = q.next
	}
	q.packet, q.from, q.next = append(q.packet[:0], packet...), *from, nil
	if l.first == nil {
		l.first = q
	} else {
		l.last.next = q
	}
	l.last = q
	l.used += q.units()
	b.used += q.units()
	return true
}

// join adds a client at the end of the round.
func (b *backlog) join(client netip.Addr) *clientQueue {
	l := b.spareQueues
	if l == nil {
		l = &clientQueue{}
	} else {
		b.spareQueues = l.next
	}
	*l = clientQueue{client: client, next: l}
	if b.last != nil {
		l.next, b.last.next = b.last.next, l
	}
	b.last = l
	if b.clients == nil {
		b.clients = map[netip.Addr]*clientQueue{}
	}
	b.clients[client] = l
	return l
}

// take removes the next query, and copies it to packet and from. It returns the length. The backlog must not be empty.
func (b *backlog) take(packet []byte, from *rawAddr) int {
	l := b.last.next
	q := l.first
	n := copy(packet, q.packet)
	*from = q.from
	l.first = q.next
	l.used -= q.units()
	b.used -= q.units()
	if cap(q.packet) <= unitSize { // large buffers are rare, and would retain much memory
		q.next, b.spareQueries = b.spareQueries, q
	}
	if l.first != nil {
		b.last = l
		return n
	}
	delete(b.clients, l.client)
	if b.last == l {
		b.last = nil
	} else {
		b.last.next = l.next
	}
	l.next, b.spareQueues = b.spareQueues, l
	return n
}
