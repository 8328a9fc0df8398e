package wake

import (
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/overlay/policy"
)

const (
	// maxHeld bounds the connections of one service. Further clients depend on their own retransmissions.
	maxHeld = 1024
	// The time between two tries at a backend that does not accept yet.
	firstRetry = 10 * time.Millisecond
	lastRetry  = 250 * time.Millisecond
)

// Parker keeps the SYNs of connections that have no backend, and repeats them until one accepts. So the task sees the real client, and
// if meshd restarts, the client's retransmissions take over.
type Parker struct {
	// Limits counts the SYNs for which there was no room.
	Limits overlimit.Counter

	wake func(serviceID, cause string)
	log  *slog.Logger

	mu     sync.Mutex
	holds  map[ipvs.Key]plan.Hold
	policy func() *policy.Index
	held   map[ends]*connection
	counts map[string]int // of held, by service
}

type ends struct {
	service  ipvs.Key
	from, to netip.AddrPort
}

type connection struct {
	syn      ebpf.SYN
	service  string
	deadline time.Time
	retry    time.Duration
	timer    *time.Timer
}

// NewParker returns a Parker. wake must not block.
func NewParker(wake func(serviceID, cause string), log *slog.Logger) *Parker {
	return &Parker{wake: wake, log: log, held: map[ends]*connection{}, counts: map[string]int{}}
}

// Set says where connections wait. Call it when the load balancer has the same state.
func (h *Parker) Set(holds []plan.Hold, p policy.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.holds
	h.holds, h.policy = make(map[ipvs.Key]plan.Hold, len(holds)), sync.OnceValue(func() *policy.Index { return policy.NewIndex(p) })
	for _, at := range holds {
		h.holds[at.Key] = at
	}
	for id, c := range h.held {
		if was, is := old[id.service], h.holds[id.service]; was.Serving != is.Serving || was.Sleeping != is.Sleeping {
			c.timer.Reset(0)
		}
	}
}

// Hold takes a SYN from the load balancer.
func (h *Parker) Hold(syn ebpf.SYN) {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := ends{syn.Service, syn.From, syn.To}
	switch at, known := h.holds[syn.Service]; {
	case !known:
	case h.held[id] != nil:
		h.held[id].syn = syn // its timestamp is newer
	case at.Refuses(h.policy(), syn.From, syn.To):
		h.check(syn.Reset())
	case h.counts[at.Service] < maxHeld:
		h.counts[at.Service]++
		h.held[id] = &connection{syn, at.Service, time.Now().Add(at.Wait), firstRetry, time.AfterFunc(0, func() { h.attend(id) })}
	default:
		h.Limits.Add(overlimit.Event{Limit: overlimit.HeldConnections, Value: maxHeld, Service: at.Service})
	}
}

// Held returns the number of connections that wait for a service.
func (h *Parker) Held(serviceID string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[serviceID]
}

func (h *Parker) attend(id ends) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.held[id]
	if c == nil {
		return
	}
	if next := h.step(c); next > 0 {
		c.timer.Reset(min(next, time.Until(c.deadline)))
		return
	}
	delete(h.held, id)
	if h.counts[c.service]--; h.counts[c.service] == 0 {
		delete(h.counts, c.service)
	}
}

// step returns the time until the next step, or zero if the connection waits no longer.
func (h *Parker) step(c *connection) time.Duration {
	switch at := h.holds[c.syn.Service]; {
	case c.syn.Settled():
		return 0
	case !time.Now().Before(c.deadline):
		h.check(c.syn.Reset())
		return 0
	case at.Service != c.service: // the client's next SYN finds what is there now
	case at.Serving:
		h.check(c.syn.Retry())
		c.retry = min(c.retry+c.retry/10, lastRetry)
		return c.retry
	case at.Sleeping:
		h.wake(c.service, "a connection from "+c.syn.From.Addr().String())
	}
	return time.Second
}

// check logs at a low level, since outside clients decide how often it is called.
func (h *Parker) check(err error) {
	if err != nil {
		h.log.Debug("cannot send packet of a held connection", "error", err)
	}
}

// Close leaves all connections to the retransmissions of their clients.
func (h *Parker) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holds, h.held, h.counts = nil, nil, nil
}
