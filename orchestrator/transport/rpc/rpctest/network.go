// Package rpctest provides an in-memory network for whole clusters in one process. Bytes
// arrive in order and with a delay. Pairs of hosts can be partitioned and joined again. As with
// TCP, a partition neither loses data nor closes connections: data in transit arrives after the
// hosts have been joined, or the connection fails after GiveUp.
//
// The network only waits on channels and timers, so it can be used with virtual time
// (testing/synctest).
package rpctest

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// GiveUp is how long data may remain unacknowledged before a connection fails. It is similar
	// to the time with TCP and the control port's keep-alive.
	GiveUp = 11 * time.Second
	// latest is the maximum delay.
	latest = 2 * time.Millisecond
	// window is the number of chunks that may be in transit before writers block.
	window = 64
	chunk  = 32 << 10
)

// Network connects hosts by name. Initially, all are joined.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*listener // by address
	parted    map[[2]string]bool   // by both names, in lexical order
	changed   chan struct{}        // closed when parted changes
}

// New returns a network without hosts.
func New() *Network {
	return &Network{listeners: map[string]*listener{}, parted: map[[2]string]bool{}, changed: make(chan struct{})}
}

// Host returns the network as seen by a host.
func (n *Network) Host(name string) rpc.Network { return host{n, name} }

// Part partitions two hosts.
func (n *Network) Part(a, b string) { n.set(a, b, true) }

// Join ends a partition.
func (n *Network) Join(a, b string) { n.set(a, b, false) }

// JoinAll ends all partitions.
func (n *Network) JoinAll() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.parted)
	n.tellLocked()
}

// Joined reports whether data from one host reaches the other.
func (n *Network) Joined(a, b string) bool {
	joined, _ := n.path(a, b)
	return joined
}

func (n *Network) set(a, b string, parted bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if parted {
		n.parted[pair(a, b)] = true
	} else {
		delete(n.parted, pair(a, b))
	}
	n.tellLocked()
}

func (n *Network) tellLocked() {
	close(n.changed)
	n.changed = make(chan struct{})
}

func pair(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

func (n *Network) path(a, b string) (joined bool, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.parted[pair(a, b)], n.changed
}

// waitJoined waits until two hosts are joined. It returns an error after GiveUp.
func (n *Network) waitJoined(ctx context.Context, a, b string) error {
	for {
		joined, changed := n.path(a, b)
		if joined {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

type host struct {
	network *Network
	name    string
}

// Listen implements rpc.Network.
func (h host) Listen(_ context.Context, addr string) (net.Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "memory", Addr: address(addr), Err: syscall.EADDRINUSE}
	}
	l := &listener{host: h, addr: address(addr), conns: make(chan net.Conn), done: make(chan struct{})}
	n.listeners[addr] = l
	return l, nil
}

// Dial implements rpc.Network.
func (h host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	failed := func(err error) error { return &net.OpError{Op: "dial", Net: "memory", Addr: address(addr), Err: err} }
	h.network.mu.Lock()
	l := h.network.listeners[addr]
	h.network.mu.Unlock()
	if l == nil {
		return nil, failed(syscall.ECONNREFUSED)
	}
	if err := h.network.waitJoined(ctx, h.name, l.host.name); err != nil {
		return nil, failed(err)
	}
	near, far := h.network.connect(h.name, l.host.name, l.addr)
	select {
	case l.conns <- far:
		return near, nil
	case <-l.done:
		near.Close()
		far.Close()
		return nil, failed(syscall.ECONNREFUSED)
	case <-ctx.Done():
		near.Close()
		far.Close()
		return nil, failed(ctx.Err())
	}
}

// connect creates both ends of a connection.
func (n *Network) connect(from, to string, addr net.Addr) (near, far net.Conn) {
	near, nearWire := net.Pipe()
	far, farWire := net.Pipe()
	go n.forward(from, to, nearWire, farWire)
	go n.forward(to, from, farWire, nearWire)
	return &conn{near, address(from), addr}, &conn{far, addr, address(from)}
}

// forward transfers data from one end of a connection to the other. It closes both ends when
// either is closed or when the hosts are partitioned for too long.
func (n *Network) forward(from, to string, in, out net.Conn) {
	under := make(chan []byte, window)
	go func() {
		defer close(under)
		b := make([]byte, chunk)
		for {
			k, err := in.Read(b)
			if err != nil {
				return
			}
			under <- bytes.Clone(b[:k])
		}
	}()
	var err error
	for b := range under {
		if err == nil {
			err = n.waitArrival(from, to)
		}
		if err == nil {
			_, err = out.Write(b)
		}
		if err != nil {
			in.Close() // ends the reader
		}
	}
	if err == nil {
		_ = n.waitArrival(from, to) // the end arrives with a delay, too
	}
	in.Close()
	out.Close()
}

// waitArrival waits until data that is sent now has arrived.
func (n *Network) waitArrival(from, to string) error {
	<-time.After(time.Duration(rand.Int64N(int64(latest))))
	ctx, cancel := context.WithTimeout(context.Background(), GiveUp)
	defer cancel()
	return n.waitJoined(ctx, from, to)
}

type listener struct {
	host  host
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.once.Do(func() {
		n := l.host.network
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.listeners, l.addr.String())
		close(l.done)
	})
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

type conn struct {
	net.Conn
	local, remote net.Addr
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

type address string

// Network implements net.Addr.
func (address) Network() string { return "memory" }

func (a address) String() string { return string(a) }
