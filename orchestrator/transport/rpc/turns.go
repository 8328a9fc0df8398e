package rpc

import (
	"crypto/tls"
	"runtime"
	"slices"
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

// withTurns returns a copy of cfg whose handshakes take turns. It is for the connections of a listener.
func withTurns(cfg *tls.Config) *tls.Config {
	limited := cfg.Clone()
	limited.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		h.Conn.(*conn).handshake.begin(h.SupportedProtos) //nolint:forcetypeassert // listener only accepts this type
		if cfg.GetConfigForClient == nil {
			return cfg, nil
		}
		return cfg.GetConfigForClient(h)
	}
	return limited
}

// turn is the state of one handshake. It computes between a message that has arrived and the next read or write.
type turn struct {
	of      *turns
	queue   chan struct{} // nil until the client's hello has arrived
	working atomic.Bool
	over    atomic.Bool // the handshake has ended
}

// begin waits for a processor to answer the hello of a client that offers protos.
func (t *turn) begin(protos []string) {
	t.queue = t.of.others
	if slices.Contains(protos, protoManager) {
		t.queue = t.of.managers
	}
	t.resume()
}

// resume waits for a processor. It does nothing before begin and after end.
func (t *turn) resume() {
	if t.queue == nil || t.over.Load() {
		return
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
