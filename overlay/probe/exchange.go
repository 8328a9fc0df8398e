package probe

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meshd/meshd/internal/tick"
)

// Plan describes the requests of an exchange.
type Plan struct {
	Links []Link
	// Rounds is the number of rounds, which are RoundPause apart. With zero, a link gets them until each kind of packet has passed.
	Rounds int
	// Small is the number of small packets in a round. A round also has one of the largest, and a TCP segment.
	Small int
	// Trace sets Arrival.Source. The kernel then filters all packets for this machine.
	Trace bool

	// sizes are those of the packets in a round, in place of the above.
	sizes []int
}

// RoundPause is the time between two rounds.
const RoundPause = 200 * time.Millisecond

// Tally counts requests.
type Tally struct{ Sent, Answered int }

// Result is what an exchange has found out about a link.
type Result struct {
	// Arrived covers all messages of the peer, also its own requests.
	Arrived Arrival
	// Small, Full and TCP count this node's requests by their kind.
	Small, Full, TCP Tally
	// Complete says that no packet was lost in either direction.
	Complete bool
	// RoundTrip is the shortest time until a response, or zero if there was none. It leaves out the time that packets wait for the
	// daemons, since both kernels note when they arrive.
	RoundTrip time.Duration
	// PeerEncrypts is the peer's Peer.Encrypts for this node, according to its last response.
	PeerEncrypts bool

	// largest is the largest of Plan.sizes that got a response.
	largest int
}

// Exchange sends requests to peers. It returns when ctx ends, or when all requests of the last round have their responses.
func (r *Responder) Exchange(ctx context.Context, p Plan) (map[Link]Result, error) {
	stop, err := r.Start()
	defer stop()
	if err != nil {
		return nil, err
	}
	e := newExchange(p)
	if p.Trace {
		for _, t := range outerTaps() {
			l, err := t.listen(func(m message, packet received) { r.noteSource(e, m, packet) })
			if err != nil {
				return nil, err
			}
			defer l.close()
		}
	}
	r.mu.Lock()
	r.exchanges = append(r.exchanges, e)
	r.mu.Unlock()
	r.sendRounds(ctx, e)
	select {
	case <-ctx.Done():
	case <-e.completed:
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exchanges = slices.DeleteFunc(r.exchanges, func(other *exchange) bool { return other == e })
	return e.results(), nil
}

func (r *Responder) sendRounds(ctx context.Context, e *exchange) {
	for round := 1; ; round++ {
		for _, l := range e.Links {
			r.sendRound(e, l)
		}
		if round == e.Rounds {
			break
		}
		if !tick.Sleep(ctx, RoundPause) {
			return
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e.sentAll = true
	e.checkCompletion()
}

func (r *Responder) sendRound(e *exchange, to Link) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.Rounds == 0 && e.links[to].passesAll() {
		return
	}
	for _, size := range e.sizes {
		r.send(e.request(to, shapeSized, size), to)
	}
	if e.sizes != nil {
		return
	}
	if r.sendsTCP(to) {
		r.send(e.request(to, shapeTCP, 0), to)
	}
	r.send(e.request(to, shapeFull, 0), to)
	for range e.Small {
		r.send(e.request(to, shapeSmall, 0), to)
	}
}

func (r *Responder) noteSource(e *exchange, m message, packet received) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if l := e.links[Link{Peer: m.from}]; l != nil && r.isFromPeer(m) {
		l.Source = sourceOf(packet.data)
	}
}

// UsableSize returns the size of the largest packet that passes a link in both directions, or zero if no packet does.
func (r *Responder) UsableSize(ctx context.Context, l Link) (int, error) {
	const smallest, steps, wait = 256, 16, 500 * time.Millisecond
	r.mu.Lock()
	passes, fails := 0, r.fullSize(l)+1
	r.mu.Unlock()
	for next := smallest; next < fails; next = passes + 1 {
		step := (fails - next + steps - 1) / steps
		p := Plan{Links: []Link{l}, Rounds: 2}
		for size := next; size < fails; size += step {
			p.sizes = append(p.sizes, size)
		}
		pass, cancel := context.WithTimeout(ctx, RoundPause+wait)
		found, err := r.Exchange(pass, p)
		cancel()
		if found[l].largest == 0 {
			return passes, cmp.Or(err, ctx.Err())
		}
		passes = found[l].largest
		fails = min(fails, passes+step)
	}
	return passes, nil
}

// exchange is the state of a call of Exchange. Responder.mu guards it.
type exchange struct {
	Plan
	id    uint32
	links map[Link]*linkState
	// requests are indexed by their serial number.
	requests []request
	sentAll  bool
	// completed gets a value when nothing more is expected.
	completed chan struct{}
}

type request struct {
	link     Link
	shape    shape
	sent     time.Time
	answered bool
}

type linkState struct {
	seen
	tallies   [shapes]Tally
	roundTrip time.Duration
	largest   int
	encrypts  bool
}

func newExchange(p Plan) *exchange {
	e := &exchange{Plan: p, id: rand.Uint32(), links: make(map[Link]*linkState, len(p.Links)), completed: make(chan struct{}, 1)}
	for _, l := range p.Links {
		e.links[l] = &linkState{}
	}
	return e
}

// request notes a new request, and returns its message.
func (e *exchange) request(to Link, s shape, length int) message {
	e.links[to].tallies[s].Sent++
	e.requests = append(e.requests, request{link: to, shape: s, sent: time.Now()})
	return message{role: roleRequest, shape: s, length: length, exchange: e.id, serial: uint32(len(e.requests) - 1)}
}

// note records a message of a peer.
func (e *exchange) note(m message, from Link, at time.Time) {
	l := e.links[from]
	if l == nil {
		return
	}
	defer e.checkCompletion()
	l.note(m)
	if m.role != roleResponse || m.exchange != e.id || int(m.serial) >= len(e.requests) {
		return
	}
	request := &e.requests[m.serial]
	if request.answered || request.link != from {
		return
	}
	request.answered = true
	l.tallies[request.shape].Answered++
	took := time.Since(request.sent)
	if inKernels := at.Sub(request.sent) - m.held; inKernels > 0 { // unless a wall clock was set meanwhile
		took = min(took, inKernels)
	}
	l.roundTrip, l.encrypts = min(cmp.Or(l.roundTrip, took), took), m.encrypts
	if request.shape == shapeSized {
		l.largest = max(l.largest, m.packetSize())
	}
}

func (e *exchange) checkCompletion() {
	if !e.sentAll {
		return
	}
	for _, l := range e.links {
		if !l.complete() {
			return
		}
	}
	tick.Wake(e.completed)
}

func (e *exchange) results() map[Link]Result {
	all := make(map[Link]Result, len(e.links))
	for link, l := range e.links {
		all[link] = Result{
			Arrived: l.arrival(), Small: l.tallies[shapeSmall], Full: l.tallies[shapeFull], TCP: l.tallies[shapeTCP],
			Complete: l.complete(), RoundTrip: l.roundTrip, PeerEncrypts: l.encrypts, largest: l.largest,
		}
	}
	return all
}

// complete reports whether every request so far has its response.
func (l *linkState) complete() bool {
	return !l.awaitsTCP() && !slices.ContainsFunc(l.tallies[:], func(t Tally) bool { return t.Answered < t.Sent })
}

// passesAll reports whether each kind of request has had a response.
func (l *linkState) passesAll() bool {
	unanswered := func(t Tally) bool { return t.Sent > 0 && t.Answered == 0 }
	return l.tallies[shapeFull].Answered > 0 && !l.awaitsTCP() && !slices.ContainsFunc(l.tallies[:], unanswered)
}
