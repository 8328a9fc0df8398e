package dispatcher

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/rpc"
	"github.com/meshd/meshd/orchestrator/store"
)

// Config holds the dependencies and settings of a Dispatcher. Store, Proposer, Leader and Caller
// must be set.
type Config struct {
	Store    *store.Store
	Proposer store.Proposer
	// Leader returns the current leader, and whether it is this manager. nodeID and addr are empty
	// if there is no leader.
	Leader func() (nodeID, addr string, isMe bool)
	// NodeID is the ID of this manager's node.
	NodeID string
	// Caller sends requests to other managers.
	Caller Caller
	// Barrier waits until Store has every write that was acknowledged before the call. If it is
	// nil, Store is always up to date.
	Barrier func(ctx context.Context) error
	// Electing reports whether the managers are electing a leader. It may be nil.
	Electing func() bool
	// Members returns the control addresses of the managers by node ID, from raft's configuration.
	// If it is nil, the addresses in the node objects stay as they are.
	Members func() map[string]string
	// HostResponds reports whether a host responds although its node sends no heartbeats. Such a node is
	// marked down only after DaemonGrace more. If it is nil, hosts are not probed.
	HostResponds func(ctx context.Context, addr netip.Addr) bool
	// Heartbeat is the heartbeat period that agents are told, and the longest time without a
	// message on a session. Default 1 s.
	Heartbeat time.Duration
	// Lease is how long a node stays up without a heartbeat. Default 3 s. Both grow in large clusters; see
	// nodesPerPeriod.
	Lease time.Duration
	// Relay is how often followers report to the leader, and how often the leader checks
	// leases that are about to expire. Default 250 ms.
	Relay time.Duration
	// Coalesce is the minimum time between two messages of a session, and between two batches of
	// reports. Default 20 ms.
	Coalesce time.Duration
	// DrainTimeout limits the wait for acknowledgements of a drain. Default 2 s.
	DrainTimeout time.Duration
	Logger       *slog.Logger
	// Clock returns the time for leases. Default time.Now.
	Clock func() time.Time
}

// Caller sends a request to a manager. An error that the manager returns keeps its errdefs class.
type Caller interface {
	Call(ctx context.Context, addr, path string, in, out any) error
}

// Router registers HTTP handlers. *rpc.Server implements it.
type Router interface {
	Handle(path string, h http.HandlerFunc, roles ...certs.Role)
}

// Dispatcher is the manager's side of all node sessions.
type Dispatcher struct {
	cfg     Config
	cache   *cache
	ledger  *ledger
	reports chan report
	// reachesLeader is true while this manager leads or can reach the leader.
	reachesLeader atomic.Bool
	// heartbeatWake wakes runHeartbeats before its next tick.
	heartbeatWake chan struct{}
	// startSlots and sendSlots limit the sessions that send their first message, and any other one.
	startSlots, sendSlots slots
	// attachLocks serializes the requests of a node that create attachments.
	attachLocks nodeLocks
	// allocationWaiters are the requests that wait for addresses.
	allocationWaiters taskWaiters
	// drainLocks serializes the drain requests for a task.
	drainLocks      nodeLocks
	subscriberCache subscriberCache

	// Rate limits per node, with the numbers in pace.go: sessions opened, containers attached,
	// containers reported, task statuses reported, bytes written to the raft log, changes of containers that others are told of,
	// warnings.
	sessionLimit, attachLimit, containerLimit, statusLimit, logLimit, changeLimit, warningLimit *rpc.RateLimiter

	heartbeat atomic.Pointer[heartbeat]
	// ready is closed when the dispatcher watches the store.
	ready chan struct{}

	mu       sync.Mutex
	stopped  bool
	sessions map[string]*session // by node ID
	handlers sync.WaitGroup      // of sessions
}

// New returns a Dispatcher. It handles sessions only while Run runs.
func New(cfg Config) *Dispatcher {
	defaultTo(&cfg.Heartbeat, protocol.DefaultHeartbeat)
	defaultTo(&cfg.Lease, 3*time.Second)
	defaultTo(&cfg.Relay, 250*time.Millisecond)
	defaultTo(&cfg.Coalesce, 20*time.Millisecond)
	defaultTo(&cfg.DrainTimeout, 2*time.Second)
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	d := &Dispatcher{
		cfg:            cfg,
		cache:          newCache(cfg.Clock),
		ledger:         newLedger(2 * cfg.Relay),
		reports:        make(chan report, 256),
		heartbeatWake:  make(chan struct{}, 1),
		startSlots:     newStartSlots(),
		sendSlots:      newSendSlots(),
		sessionLimit:   rpc.NewRateLimiter(sessionsPerSecond, sessionsBurst),
		attachLimit:    rpc.NewRateLimiter(attachPerSecond, attachBurst),
		containerLimit: rpc.NewRateLimiter(containersPerSecond, containersBurst),
		statusLimit:    rpc.NewRateLimiter(statusesPerSecond, statusesBurst),
		logLimit:       rpc.NewRateLimiter(logBytesPerSecond, logBytesBurst),
		changeLimit:    rpc.NewRateLimiter(changesPerSecond, changesBurst),
		warningLimit:   rpc.NewRateLimiter(warningsPerSecond, warningsBurst),
		ready:          make(chan struct{}),
		sessions:       map[string]*session{},
	}
	d.scaleHeartbeat(0, store.DefaultHeartbeat)
	return d
}

func defaultTo(d *time.Duration, v time.Duration) {
	if *d <= 0 {
		*d = v
	}
}

// Register adds the dispatcher's routes.
func (d *Dispatcher) Register(r Router) {
	r.Handle(protocol.PathSession, d.handleSession, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathStatus, d.handleStatus, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAcks, d.handleAcks, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAck, d.handleAck, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathDrained, d.handleDrained, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAttach, d.handleAttach, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAttached, d.handleAttached, certs.RoleManager, certs.RoleWorker)
	r.Handle(pathRelay, d.handleRelay, certs.RoleManager)
	r.Handle(pathRelayDrained, d.handleRelayDrained, certs.RoleManager)
	r.Handle(pathReaches, d.handleReaches, certs.RoleManager)
}

// Run serves sessions until ctx ends. Then it ends all sessions and returns nil. It may be called
// only once.
func (d *Dispatcher) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return d.watchStore(ctx) })
	g.Go(func() error { return d.recordReports(ctx) })
	g.Go(func() error { return d.runHeartbeats(ctx) })
	err := g.Wait()
	d.mu.Lock()
	d.stopped = true
	for _, s := range d.sessions {
		s.cancel(errStopped)
	}
	d.mu.Unlock()
	d.handlers.Wait()
	return err
}

// openSession returns a new session of a node, and ends an older one of the same node.
func (d *Dispatcher) openSession(node string, cancel context.CancelCauseFunc) (*session, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopped {
		return nil, errStopped
	}
	if old := d.sessions[node]; old != nil {
		old.cancel(errReplaced)
	}
	s := newSession(node, d.cache.appliedIndex(), cancel)
	d.sessions[node] = s
	d.handlers.Add(1)
	return s, nil
}

func (d *Dispatcher) closeSession(s *session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.sessions[s.node] == s {
		delete(d.sessions, s.node)
	}
	d.handlers.Done()
}

func (d *Dispatcher) sessionCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.sessions)
}

func (d *Dispatcher) hasSession(node string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sessions[node] != nil
}

// Invite implements tunnel.Sessions.
func (d *Dispatcher) Invite(node string, t protocol.Tunnel) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.sessions[node]
	if s != nil {
		s.invite(t)
	}
	return s != nil
}

// forEachSession calls fn for every open session. fn must not block.
func (d *Dispatcher) forEachSession(fn func(*session)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.sessions {
		fn(s)
	}
}

func (d *Dispatcher) wakeHeartbeats() {
	select {
	case d.heartbeatWake <- struct{}{}:
	default:
	}
}
