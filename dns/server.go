package dns

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/internal/tick"
)

// Config configures a Server. The zero value is usable.
type Config struct {
	Logger *slog.Logger
	// TTL is the time to live of answers from zones, including negative ones. The default is 5 s.
	TTL time.Duration
	// Timeout is the time after which the next upstream is asked too, unless State.UpstreamOptions
	// sets another. The default is 2 s: clients wait for 5 s, so they get an answer even if two
	// upstreams are down.
	Timeout time.Duration
	// Forwards limits how many queries of one client wait for upstreams at a time. The default is
	// 1024, as in Docker.
	Forwards int
	// CacheSize is the number of upstream answers to cache, of up to 1 KiB each. Larger answers
	// count several times. The default is 4096. A negative size disables the cache.
	CacheSize int
	// Sockets is the number of UDP sockets per address. The kernel distributes clients over them.
	// The default is one per CPU, at most 4.
	Sockets int
	// Clock returns the time for the cache. The default is time.Now.
	Clock func() time.Time
	// Gate limits the names that are forwarded. The default allows all.
	Gate Gate
	// OnLimit is called for each query or connection that the server refuses or drops because of a limit. It gets the limit's name, such
	// as dns_forwards, and its value. It is optional, is called concurrently, and must not block.
	OnLimit func(name string, value int, client netip.Addr)
}

const (
	// tcpIdle is the idle timeout of a TCP connection (RFC 7766, 6.2.3).
	tcpIdle = 10 * time.Second
	// maxConns limits the TCP connections of a client. Each handles one query at a time. When all
	// clients together have crowdedConnsAt connections, the limit is crowdedConnLimit.
	maxConns, crowdedConnsAt, crowdedConnLimit = 4096, 16384, 16
	// maxLarge, crowdedLargeAt and crowdedLargeLimit are the same limits for connections that are reading or writing a message of more
	// than largeMessage bytes. They bound the memory that clients can hold by stalling.
	maxLarge, crowdedLargeAt, crowdedLargeLimit, largeMessage = 256, 1024, 2, 4096
	// defaultForwards is the default of Config.Forwards.
	defaultForwards = 1024
	// crowdedForwardsAt and crowdedForwardLimit are the same limits for queries that wait for
	// upstreams (Config.Forwards). Each of them has a socket for each attempt.
	crowdedForwardsAt, crowdedForwardLimit = 4096, 16
	listenRetryDelay                       = time.Second
)

// Server is the DNS resolver of a node.
type Server struct {
	cfg    Config
	tables atomic.Pointer[tables]
	// replacing is held while tables are replaced, and while the offload gets an answer from them.
	replacing sync.Mutex
	offload   atomic.Pointer[Offload]
	// changed wakes Run after Set has replaced the tables.
	changed chan struct{}
	fwd     *forwarder
	// forwards, conns and large limit the forwarded queries of each client, its TCP connections, and those with a large message.
	forwards, conns, large *quota
	// inFlight counts forwarded queries and TCP connections. Run waits for them.
	inFlight sync.WaitGroup
	counters *counters
}

// New returns a server that does not listen until Set is called.
func New(cfg Config) *Server {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if cfg.Clock == nil {
		cfg.Clock = time.Now
	}
	if cfg.OnLimit == nil {
		cfg.OnLimit = func(string, int, netip.Addr) {}
	}
	if cfg.TTL <= 0 {
		cfg.TTL = 5 * time.Second
	}
	if cfg.Timeout <= 0 {
		cfg.Timeout = 2 * time.Second
	}
	if cfg.Forwards <= 0 {
		cfg.Forwards = defaultForwards
	}
	cfg.CacheSize = cmp.Or(cfg.CacheSize, 4096)
	if cfg.Sockets <= 0 {
		cfg.Sockets = min(runtime.GOMAXPROCS(0), 4)
	}
	s := &Server{cfg: cfg, changed: make(chan struct{}, 1), counters: newCounters()}
	s.forwards, s.conns = newQuota(cfg.Forwards, crowdedForwardsAt, crowdedForwardLimit), newQuota(maxConns, crowdedConnsAt, crowdedConnLimit)
	s.forwards.refused = func(limit int, client netip.Addr) { cfg.OnLimit(overlimit.DNSForwards, limit, client) }
	s.conns.refused = func(limit int, client netip.Addr) { cfg.OnLimit(overlimit.DNSConnections, limit, client) }
	s.large = newQuota(maxLarge, crowdedLargeAt, crowdedLargeLimit)
	s.large.refused = s.conns.refused
	s.fwd = &forwarder{
		log: cfg.Logger, timeout: cfg.Timeout, gate: cfg.Gate, gateLog: rate.Sometimes{Interval: gateLogPeriod},
		now: cfg.Clock, cache: newCache(cfg.CacheSize), health: newUpstreamHealth(), inFlight: &s.inFlight, onLimit: cfg.OnLimit,
		self: func() []netip.AddrPort { return s.tables.Load().listen },
	}
	s.Set(State{})
	return s
}

// Set replaces the whole state atomically. Run then updates the listeners, and keeps those whose
// address is still listed. Set keeps references to state, which must not be modified afterwards.
// It may be called at any time, also before Run.
func (s *Server) Set(state State) {
	s.replace(compileFrom(s.tables.Load(), state, s.cfg.TTL))
	tick.Wake(s.changed) // if Run has not handled the last change yet, it will see this state
}

// Run listens on the addresses of the State and answers queries until ctx ends. It retries
// addresses on which it cannot listen. The error is always nil.
func (s *Server) Run(ctx context.Context) error {
	open := make(map[netip.AddrPort]func())
	for ctx.Err() == nil {
		s.updateListeners(ctx, open)
		select {
		case <-ctx.Done():
		case <-s.changed:
		}
	}
	for _, stop := range open {
		stop()
	}
	s.inFlight.Wait()
	return nil
}

// updateListeners starts and stops listeners so that they match the State. open maps each address
// to the function that stops its listener.
func (s *Server) updateListeners(ctx context.Context, open map[netip.AddrPort]func()) {
	want := s.tables.Load().listen
	for _, addr := range want {
		if open[addr] == nil {
			open[addr] = s.listen(ctx, addr)
		}
	}
	for addr, stop := range open {
		if !slices.Contains(want, addr) {
			stop()
			delete(open, addr)
		}
	}
}

// listen serves addr until the returned function is called. That function waits until the sockets
// are closed, so that a later listener on the same address cannot conflict with them.
func (s *Server) listen(ctx context.Context, addr netip.AddrPort) (stop func()) {
	listening, cancel := context.WithCancel(ctx)
	var sockets sync.WaitGroup
	for range s.cfg.Sockets {
		sockets.Go(func() {
			s.serveWithRetry(listening, addr, func() error { return s.serveUDP(ctx, listening, addr) })
		})
	}
	sockets.Go(func() {
		s.serveWithRetry(listening, addr, func() error { return s.serveTCP(ctx, listening, addr) })
	})
	return func() {
		cancel()
		sockets.Wait()
	}
}

// serveWithRetry calls serve again after it fails.
func (s *Server) serveWithRetry(ctx context.Context, addr netip.AddrPort, serve func() error) {
	last := ""
	for ctx.Err() == nil {
		err := serve()
		if ctx.Err() != nil {
			return
		}
		if err != nil && err.Error() != last { // log each cause once, not every second
			last = err.Error()
			s.cfg.Logger.Warn("cannot serve DNS, retrying", "address", addr, "error", err)
		}
		tick.Sleep(ctx, listenRetryDelay)
	}
}

// closeOnDone closes c when ctx ends or when the returned function is called. That function
// returns after c is closed.
func closeOnDone(ctx context.Context, c io.Closer) func() {
	once := sync.OnceFunc(func() { c.Close() })
	stop := context.AfterFunc(ctx, once)
	return func() {
		stop()
		once()
	}
}
