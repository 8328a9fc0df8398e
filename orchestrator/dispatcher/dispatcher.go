package dispatcher

import (
	"cmp"
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Config holds the dependencies and settings of a Dispatcher. It shares most of them with the liveness.Monitor that it runs.
type Config struct {
	liveness.Config
	// Barrier waits until Store has every write that was acknowledged before the call. If it is
	// nil, Store is always up to date.
	Barrier func(ctx context.Context) error
	// Responds reports whether a node responds on a session with any manager. It needs Barrier. If it is nil, clones are not detected.
	Responds func(ctx context.Context, node string) bool
	// ReportClone tells a node the address of its clone. Responds needs it.
	ReportClone func(ctx context.Context, node string, at netip.Addr) error
	// Electing reports whether the managers are electing a leader. It may be nil.
	Electing func() bool
	// Revokes returns the changes among the events of a commit that take access away. The events are nil if commits were missed. The caller
	// supplies it, because the control plane does not know HTTP routes. It may be nil.
	Revokes func(*store.View, []store.Event) []Revocation
	// RevocationsFile keeps the open revocations through a restart. It may be empty.
	RevocationsFile string
	// DrainTimeout limits the wait for acknowledgements of a drain. Default 2 s.
	DrainTimeout time.Duration
}

// Dispatcher is the manager's side of all node sessions.
type Dispatcher struct {
	cfg      Config
	cache    *cache
	liveness *liveness.Monitor
	reports  chan report
	stamp    atomic.Int64
	// startSlots and sendSlots limit the sessions that send their first message, and any other one.
	startSlots, sendSlots slots
	// attachLocks serializes the requests of a node that create attachments.
	attachLocks keyLocks
	// allocationWaiters are the requests that wait for addresses.
	allocationWaiters taskWaiters
	// drainLocks serializes the drain requests for a task.
	drainLocks      keyLocks
	subscriberCache subscriberCache
	revoked         revocations

	// Rate limits per node, with the numbers in pace.go: sessions opened, containers attached,
	// containers reported, task statuses reported, bytes written to the raft log, changes of containers that others are told of,
	// warnings.
	sessionLimit, attachLimit, containerLimit, statusLimit, logLimit, changeLimit, warningLimit *rpc.RateLimiter

	// ready is closed when the dispatcher watches the store.
	ready chan struct{}
	// replayed is set when a Barrier has succeeded.
	replayed atomic.Bool

	mu       sync.Mutex
	stopped  bool
	sessions map[string]*session // by node ID
	handlers sync.WaitGroup      // of sessions
}

// New returns a Dispatcher. It handles sessions only while Run runs.
func New(cfg Config) *Dispatcher {
	cfg.SetDefaults()
	cfg.DrainTimeout = cmp.Or(cfg.DrainTimeout, 2*time.Second)
	d := &Dispatcher{
		cfg:            cfg,
		cache:          newCache(cfg.Clock),
		reports:        make(chan report, 256),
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
	d.revoked.open = d.loadRevocations()
	d.revoked.restored = len(d.revoked.open) > 0
	d.liveness = liveness.New(cfg.Config, d)
	return d
}

// Register adds the dispatcher's routes.
func (d *Dispatcher) Register(r rpc.Router) {
	r.Handle(protocol.PathSession, d.handleSession, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathStatus, rpc.Handler(d.handleStatus), certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAcks, d.handleAcks, certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathDrained, rpc.Handler(d.handleDrained), certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAttach, rpc.Handler(d.handleAttach), certs.RoleManager, certs.RoleWorker)
	r.Handle(protocol.PathAttached, rpc.Handler(d.handleAttached), certs.RoleManager, certs.RoleWorker)
	r.Handle(pathRelayDrained, rpc.Handler(d.handleRelayDrained), certs.RoleManager)
	r.Handle(pathPolicyAcks, rpc.RawHandler(d.handlePolicyAcks), certs.RoleManager)
	d.liveness.Register(r)
}

// Run serves sessions until ctx ends. Then it ends all sessions and returns nil. It may be called
// only once.
func (d *Dispatcher) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for ctx.Err() == nil { // the store closes a watch that falls behind
			d.watchStore(ctx)
		}
		return nil
	})
	g.Go(func() error { return d.recordReports(ctx) })
	g.Go(func() error { return d.liveness.Run(ctx) })
	err := g.Wait()
	d.revoked.follower.Wait()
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
	s.since, d.sessions[node] = d.cfg.Clock(), s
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

// sessionOf returns the session of a node, or nil if it has none.
func (d *Dispatcher) sessionOf(node string) *session {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sessions[node]
}

// Invite implements tunnel.Sessions.
func (d *Dispatcher) Invite(node string, t protocol.Tunnel) bool {
	s := d.sessionOf(node)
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

// Nodes implements liveness.Sessions.
func (d *Dispatcher) Nodes() (ids []string) {
	d.forEachSession(func(s *session) { ids = append(ids, s.node) })
	return ids
}

// Disconnect implements liveness.Sessions.
func (d *Dispatcher) Disconnect(count int) {
	d.forEachSession(func(s *session) {
		if count > 0 {
			s.cancel(errCutOff)
			count--
		}
	})
}
