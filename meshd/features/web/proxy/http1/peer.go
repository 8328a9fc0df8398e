package http1

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// watchDelay is how long a request runs before its connection is watched for a disconnect.
	watchDelay = 50 * time.Millisecond
	// halfCloseTime tells two kinds of clients apart, which send the same FIN. Those that still wait for the response, such as nc, close
	// their sending side right after the request. Those that give up do so later.
	halfCloseTime = 500 * time.Millisecond
)

// Peer is the connection of a client. It cancels a request when the client leaves.
type Peer struct {
	socket *net.TCPConn
	closed atomic.Bool

	timer  *time.Timer
	armed  bool               // whether end has to stop the timer
	cancel context.CancelFunc // of the request
	left   chan struct{}      // signaled when watch returns

	mu          sync.Mutex
	ended       bool // whether the request has ended
	halfClosed  bool
	onHalfClose func()
}

// Closed reports whether no further request can come. A nil Peer is closed.
func (p *Peer) Closed() bool { return p == nil || p.closed.Load() }

// OnHalfClose sets the function to call once the client has closed its sending side after a request. That does not cancel the request.
// Both f and p may be nil.
func (p *Peer) OnHalfClose(f func()) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.onHalfClose = f; p.halfClosed && f != nil {
		f()
	}
}

// HalfClosed reports whether the client has closed its sending side. p may be nil.
func (p *Peer) HalfClosed() bool {
	if p == nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.halfClosed
}

// begin is called when a request has been read completely.
func (p *Peer) begin(cancel context.CancelFunc) {
	p.cancel, p.ended, p.armed = cancel, false, true
	if p.timer == nil {
		p.left = make(chan struct{}, 1)
		p.timer = time.AfterFunc(watchDelay, p.watch)
	} else {
		p.timer.Reset(watchDelay)
	}
}

// end is called after the handler. It reports whether the connection's read deadline was changed.
func (p *Peer) end() bool {
	armed := p.armed
	if p.armed = false; !armed || p.timer.Stop() {
		return false
	}
	p.mu.Lock()
	p.ended = true
	_ = p.socket.SetReadDeadline(time.Unix(1, 0))
	p.mu.Unlock()
	<-p.left
	return true
}

// watch waits until the client leaves or the request ends. It polls without reading, because a pipelined request may have arrived.
func (p *Peer) watch() {
	defer func() { p.left <- struct{}{} }()
	p.mu.Lock()
	if !p.ended {
		_ = p.socket.SetReadDeadline(time.Time{})
	}
	p.mu.Unlock()
	since := time.Now().Add(-watchDelay)
	socket, err := p.socket.SyscallConn()
	if err != nil || socket.Read(signals(unix.POLLRDHUP)) != nil {
		return
	}
	if time.Since(since) < halfCloseTime {
		p.mu.Lock()
		if p.halfClosed = true; p.onHalfClose != nil {
			p.onHalfClose()
		}
		p.mu.Unlock()
		// If the client is gone after all, the response or a keepalive probe gets a reset.
		if socket.Read(signals(0)) != nil {
			return
		}
	}
	p.cancel()
}

// signals returns a function that reports whether a socket has one of the events, or has been reset.
func signals(events int16) func(fd uintptr) bool {
	return func(fd uintptr) bool {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: events}}, 0)
		return n > 0 && err == nil
	}
}
