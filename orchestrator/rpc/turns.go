package rpc

import (
	"bytes"
	"runtime"
	"sync/atomic"
)

// turns limits the processors that work on handshakes at a time. Anyone can cause the computations of a handshake at no cost, by
// replaying a message. Without this limit, the heartbeats of raft and of the nodes would be late, and the managers would lose their
// leader.
//
// When the leader fails, all its nodes connect to the other managers at once. The connections that these need for the election would wait
// behind them for seconds. So managers have a queue of their own, and the two queues take turns. The claim to be a manager is not verified
// yet. A false one gains half of the turns, which a flood of handshakes gets in any case.
type turns struct {
	processors chan struct{}
	// managers and others each admit one handshake to the wait for a processor.
	managers, others chan struct{}
}

// newTurns returns turns for half of the processors.
func newTurns() *turns { return newTurnsFor(max(runtime.GOMAXPROCS(0)/2, 1)) }

func newTurnsFor(processors int) *turns {
	return &turns{processors: make(chan struct{}, processors), managers: make(chan struct{}, 1), others: make(chan struct{}, 1)}
}

// turn is the state of one handshake. It computes between a message that has arrived and the next read or write.
type turn struct {
	of      *turns
	queue   chan struct{} // set at the first message
	working atomic.Bool
	over    atomic.Bool // the handshake has ended
}

// begin waits for a processor. received is what was just read. The first bytes have the protocols that the client offers, in clear text.
func (t *turn) begin(received []byte) {
	if t.of == nil || t.over.Load() {
		return
	}
	if t.queue == nil {
		if t.queue = t.of.others; bytes.Contains(received, []byte(protoManager)) {
			t.queue = t.of.managers
		}
	}
	t.queue <- struct{}{}
	t.of.processors <- struct{}{}
	<-t.queue
	t.working.Store(true)
	if t.over.Load() { // the connection was closed in the meantime
		t.pause()
	}
}

// pause frees the processor. It may be called at any time.
func (t *turn) pause() {
	if t.working.Load() && t.working.Swap(false) {
		<-t.of.processors
	}
}

// end is pause at the end of the handshake.
func (t *turn) end() {
	t.over.Store(true)
	t.pause()
}
