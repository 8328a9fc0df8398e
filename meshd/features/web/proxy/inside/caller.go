// Package inside lets the HTTP proxy accept and open connections in the network namespace of a container that calls other services.
//
// An nftables table (overlay/nft/calls) redirects the container's connections to a loopback port, where a [Caller] listens. [Caller.Dial]
// connects to a task from the same namespace, so network policy, isolation and encryption apply as they do to the container itself.
package inside

import (
	"context"
	"errors"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/connqueue"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/routing"
)

const (
	// MaxCalls limits the connections of a caller, and its requests in flight.
	MaxCalls = 10000
	// maxHeader limits the headers of a call, in bytes. Few servers accept more.
	maxHeader = 1 << 20
	// never is the timeout of callers. Closing an idle connection could cross a request, and the kernel closes those of a dead caller.
	never = 100 * 365 * 24 * time.Hour
	// A stream that its task does not read must leave room for the other streams of the connection.
	streamWindow, connectionWindow = 256 << 10, 64 << 20
	acceptPause                    = 20 * time.Millisecond
)

// Config configures a Caller.
type Config struct {
	// Handler returns the handler for the requests to a destination.
	Handler func(to netip.AddrPort) http.Handler
	// Foreign is called for a connection that does not speak HTTP, and returns the error for its client.
	Foreign func(to netip.AddrPort, what string) string
	// Task returns the address of any task behind a destination, or zero if there is none.
	Task func(to netip.AddrPort) netip.AddrPort
	// OverLimit is called when a limit takes effect, with its name in package overlimit. It is optional.
	OverLimit func(name string, limit int)
	ErrorLog  *log.Logger
}

// Caller has the sockets in one namespace. Only Dial, Probe and Blocked may be called concurrently.
type Caller struct {
	Listeners []*net.TCPListener

	cfg     Config
	closing []*net.TCPListener // refused, but perhaps still open
	ns      *os.File
	limit   int64
	open    atomic.Int64 // listeners and connections
	dialed  sync.Map     // has the connections of Dial by their ends

	closed      []netip.AddrPort // as last passed to SetClosed
	closedKnown bool             // whether the namespace has them
	opened      time.Time
	checked     time.Time // when the firewall was last checked
	blocked     atomic.Bool

	mu    sync.Mutex
	ports map[netip.AddrPort]*port
}

// port serves the connections to one destination.
type port struct {
	queue    *connqueue.Queue
	server   *http1.Server
	silent   sync.Map  // has the connections that have sent nothing yet
	lastUsed time.Time // when it was last wanted, or got a connection
}

// Open returns the Caller for the namespace at path.
func Open(path string, cfg Config) (*Caller, error) {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return nil, err
	}
	ns, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	const share = 4 // each connection may need a second one to a task
	return &Caller{cfg: cfg, ns: ns, limit: int64(min(MaxCalls, files.Cur/share)), ports: map[netip.AddrPort]*port{}, opened: time.Now(), checked: time.Now()}, nil
}

// Listen opens the listeners that calls to the destinations need, unless they are open.
func (c *Caller) Listen(calls []netip.AddrPort) error {
	for _, l := range c.closing { // they have the port
		freePort(l)
	}
	c.closing = nil
	for _, a := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
		at := netip.AddrPortFrom(a, routing.CallPort).String()
		if !slices.ContainsFunc(calls, func(to netip.AddrPort) bool { return to.Addr().Is4() == a.Is4() }) ||
			slices.ContainsFunc(c.Listeners, func(l *net.TCPListener) bool { return l.Addr().String() == at }) {
			continue
		}
		cfg := net.ListenConfig{Control: socketIn(c.ns, 1)}
		l, err := cfg.Listen(context.Background(), "tcp", at)
		if err != nil {
			return err
		}
		c.Adopt(l.(*net.TCPListener))
	}
	c.checkFirewall(calls)
	return nil
}

// Adopt serves a listener of the namespace.
func (c *Caller) Adopt(l *net.TCPListener) {
	c.Listeners = append(c.Listeners, l)
	c.open.Add(1)
	go c.accept(l)
}

func (c *Caller) accept(l *net.TCPListener) {
	defer c.open.Add(-1)
	defer freePort(l)
	for {
		conn, err := l.AcceptTCP()
		switch stopped := errors.Is(err, os.ErrDeadlineExceeded); {
		case stopped && queued(l):
			_ = l.SetDeadline(time.Now().Add(acceptPause))
		case stopped || errors.Is(err, net.ErrClosed):
			return
		case err != nil: // too many files are open, for example
			<-time.After(acceptPause)
		case c.open.Add(1) > c.limit:
			c.overLimit(overlimit.HTTPCalls, int(c.limit))
			c.drop(conn)
		default:
			go c.serve(conn)
		}
	}
}

func (c *Caller) drop(conn net.Conn) {
	conn.Close()
	c.open.Add(-1)
}

func (c *Caller) serve(conn *net.TCPConn) {
	to, err := destination(conn)
	if err != nil {
		c.drop(conn)
		return
	}
	p := c.port(to)
	p.silent.Store(conn, nil)
	what, ok := c.sniff(conn, to)
	p.silent.Delete(conn)
	if what != "" {
		reject(conn, c.cfg.Foreign(to, what))
	} else if ok && !c.loops(conn, to) && p.queue.Put(conn) {
		return
	}
	c.drop(conn)
}

func (c *Caller) overLimit(name string, limit int) {
	if c.cfg.OverLimit != nil {
		c.cfg.OverLimit(name, limit)
	}
}

func (c *Caller) port(to netip.AddrPort) *port {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.ports[to]
	if p == nil {
		p = &port{queue: connqueue.New(), server: http1.New(c.server(to))}
		p.server.Unreadable = func(_ string, err error) {
			if errors.Is(err, http1.ErrLongHead) {
				c.overLimit(overlimit.HTTPHeaderSize, maxHeader)
			}
		}
		c.ports[to] = p
		go p.server.Serve(p.queue)
	}
	p.lastUsed = time.Now()
	return p
}

func (c *Caller) server(to netip.AddrPort) *http.Server {
	s := &http.Server{
		Handler: c.cfg.Handler(to), ErrorLog: c.cfg.ErrorLog, ReadHeaderTimeout: never, IdleTimeout: never, DisableGeneralOptionsHandler: true,
		Protocols: new(http.Protocols), MaxHeaderBytes: maxHeader,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: MaxCalls, MaxReadFrameSize: 16 << 10, MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: connectionWindow,
		},
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				c.open.Add(-1)
			}
		},
	}
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	return s
}

// Refuse closes the listeners. Unless they are shared with another process, it first serves the connections in their queues.
func (c *Caller) Refuse(shared bool) {
	for _, l := range c.Listeners {
		if shared || control(l, ignoreSYN) != nil || l.SetDeadline(time.Now().Add(acceptPause)) != nil {
			l.Close()
		}
	}
	c.closing, c.Listeners = append(c.closing, c.Listeners...), nil
}

// Retire ends the connections to destinations that have not been among wanted for some time. Requests in flight continue.
func (c *Caller) Retire(wanted []netip.AddrPort, after time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for to, p := range c.ports {
		if slices.Contains(wanted, to) {
			p.lastUsed = time.Now()
		} else if time.Since(p.lastUsed) >= after {
			c.retire(to)
		}
	}
}

// retire ends the connections to a destination. c.mu must be held.
func (c *Caller) retire(to netip.AddrPort) {
	p := c.ports[to]
	if p == nil {
		return
	}
	delete(c.ports, to)
	p.queue.Close()
	for conn := range p.silent.Range {
		conn.(net.Conn).Close()
	}
	go func() { _ = p.server.Shutdown(context.Background()) }()
}

// Release frees the namespace if no listener or connection is left, and reports whether it did.
func (c *Caller) Release() bool {
	if c.open.Load() > 0 {
		return false
	}
	c.Retire(nil, 0)
	c.ns.Close()
	return true
}
