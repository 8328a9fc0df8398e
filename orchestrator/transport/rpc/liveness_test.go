package rpc

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
)

// waitThroughProxy opens a stream without an end through a proxy, calls fail, and returns the error that ends the stream.
func waitThroughProxy(t *testing.T, r *rig, caller *Client, fail func(*proxy)) error {
	t.Helper()
	r.server.Handle("/wait", func(w http.ResponseWriter, req *http.Request) {
		NewSender(w).Send(note{"here"})
		<-req.Context().Done()
	})
	p := newProxy(t, r.addr)
	s, err := caller.Open(t.Context(), p.addr, "/wait", nil)
	noError(t, err)
	defer s.Close()
	noError(t, s.Next(&note{}))
	fail(p)
	return s.Next(&note{})
}

func TestTCPDetectsDeadHost(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	err := waitThroughProxy(t, r, r.worker, func(p *proxy) {
		raw, err := (<-p.accepted).SyscallConn()
		noError(t, err)
		dropAll := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
		noError(t, raw.Control(func(fd uintptr) {
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &dropAll})
		}))
		if errors.Is(err, unix.EPERM) {
			t.Skip("this kernel lets only root filter TCP sockets")
		}
		noError(t, err)
	})
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), unix.ETIMEDOUT.Error()) {
		t.Errorf("got %v, want a timeout of TCP", err)
	}
}

func TestPingsDetectProcessThatHangs(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	if err := waitThroughProxy(t, r, r.manager, func(p *proxy) { p.mute.Store(true) }); !errdefs.IsUnavailable(err) {
		t.Errorf("got %v", err)
	}
}

// proxy forwards one TCP connection until it is muted.
type proxy struct {
	addr     string
	accepted chan *net.TCPConn
	mute     atomic.Bool
}

func newProxy(t *testing.T, to string) *proxy {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	t.Cleanup(func() { l.Close() })
	p := &proxy{addr: l.Addr().String(), accepted: make(chan *net.TCPConn, 1)}
	go func() {
		caller, err := l.AcceptTCP()
		if err != nil {
			return
		}
		defer caller.Close()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer server.Close()
		p.accepted <- caller
		go p.forward(caller, server)
		go p.forward(server, caller)
		<-t.Context().Done()
	}()
	return p
}

func (p *proxy) forward(dst io.Writer, src io.Reader) {
	buf := make([]byte, 32<<10)
	for {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		if !p.mute.Load() {
			dst.Write(buf[:n])
		}
	}
}
