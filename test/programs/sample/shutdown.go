package main

import (
	"context"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// maxPendingWait limits the wait for clients that connect and send nothing.
const maxPendingWait = 2 * time.Second

// drainingServer serves all requests that arrived before its shutdown. http.Server closes connections whose first request has not reached
// the handler. On a busy machine they may have arrived long before SIGTERM, and tests would blame the cluster for them.
type drainingServer struct {
	server   http.Server
	listener net.Listener
	stopped  chan struct{} // closed when no more connections are accepted
	pending  sync.Map      // by the client's address
}

func newDrainingServer(l net.Listener, h http.Handler) *drainingServer {
	s := &drainingServer{listener: l, stopped: make(chan struct{})}
	s.server.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			s.pending.Store(c.RemoteAddr().String(), nil)
		} else if state != http.StateActive {
			s.pending.Delete(c.RemoteAddr().String())
		}
	}
	s.server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.pending.Delete(r.RemoteAddr)
		h.ServeHTTP(w, r)
	})
	return s
}

func (s *drainingServer) serve() error {
	defer close(s.stopped)
	return s.server.Serve(s.listener)
}

// shutdown returns when all requests are complete.
func (s *drainingServer) shutdown(ctx context.Context) error {
	until := time.Now().Add(maxPendingWait)
	waitWhile := func(busy func() bool) {
		for poll := time.Tick(time.Millisecond); busy() && time.Now().Before(until); <-poll {
		}
	}
	waitWhile(func() bool { return queued(s.listener) })
	s.listener.Close()
	<-s.stopped
	waitWhile(s.hasPending)
	return s.server.Shutdown(ctx)
}

func (s *drainingServer) hasPending() bool {
	for range s.pending.Range {
		return true
	}
	return false
}

// queued reports whether connections wait to be accepted. For a listener, Linux reports their number as unacknowledged segments.
func queued(l net.Listener) (waiting bool) {
	socket, ok := l.(syscall.Conn)
	if !ok {
		return false
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if the listener is closed
			info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
			waiting = err == nil && info.Unacked > 0
		})
	}
	return waiting
}
