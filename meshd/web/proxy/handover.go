package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/meshd/web"
)

// The new process inherits the listening sockets from the old one, so that no connection in their accept queues is lost:
//
//	new                              old
//	POST /handover                ->
//	                              <- the sockets, the state
//	(serves; its own control socket
//	takes the place of the old one)
//	a byte                        ->
//	                                 (accepts nothing more, and ends when its connections have)
//
// For a moment, both accept connections with the same state. If the new process fails, the old one keeps serving.

const (
	// handoverTime is the timeout for the whole handover.
	handoverTime = 20 * time.Second
	// loadTime is how long a new process waits to load the certificates that the old one has.
	loadTime = 10 * time.Second
)

// handoverState is what the new process receives along with the sockets.
type handoverState struct {
	PID      int
	Bindings []binding // in the order of the sockets
	Secure   []string  // the host names for which there is a certificate
	State    web.State
}

// oldSocket returns the path of the control socket of a process that was replaced.
func (p *Proxy) oldSocket(pid int) string { return p.cfg.Socket + "." + strconv.Itoa(pid) }

func (p *Proxy) handleHandover(w http.ResponseWriter, _ *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leaving.Load() {
		http.Error(w, "another process has taken over", http.StatusConflict)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	defer conn.Close()
	if err := p.handOver(conn.(*net.UnixConn)); err != nil {
		p.cfg.Logger.Warn("no other proxy has taken over", "error", err)
		return
	}
	p.cfg.Logger.Info("another proxy has taken over; this one ends when its connections have")
	p.leaving.Store(true)
	p.certs.Stop()
	for _, l := range p.listeners {
		l.refuse()
	}
	go p.leaveQUIC()
}

// leaveQUIC shuts down HTTP/3 and frees its UDP ports for the new process.
func (p *Proxy) leaveQUIC() {
	ctx, cancel := context.WithTimeout(context.Background(), quicEnd)
	defer cancel()
	_ = p.quic.Shutdown(ctx)
	_ = p.quic.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.listeners {
		l.close()
	}
	clear(p.listeners)
}

func (p *Proxy) handOver(to *net.UnixConn) error {
	if err := to.SetDeadline(time.Now().Add(handoverTime)); err != nil {
		return err
	}
	out := handoverState{PID: os.Getpid(), Secure: p.certs.Ordered(), State: p.view.Load().state}
	var fds []int
	for b, l := range p.listeners {
		if l.tcp == nil {
			continue
		}
		raw, err := l.tcp.SyscallConn()
		if err != nil {
			return err
		}
		// The descriptor stays valid: p.mu is held, so the listener cannot be closed.
		if err := raw.Control(func(fd uintptr) { fds = append(fds, int(fd)) }); err != nil {
			return err
		}
		out.Bindings = append(out.Bindings, b)
	}
	if _, _, err := to.WriteMsgUnix([]byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: meshd-http\r\n\r\n"), unix.UnixRights(fds...), nil); err != nil {
		return err
	}
	if err := json.NewEncoder(to).Encode(out); err != nil {
		return err
	}
	if _, err := io.ReadFull(to, make([]byte, 1)); err != nil {
		return fmt.Errorf("the new process has not confirmed: %w", err)
	}
	return nil
}

// takeOver gets the listeners and the state from the process that serves the control socket, if there is one. Calling confirm
// makes that process drain and exit.
func (p *Proxy) takeOver(ctx context.Context) (confirm func(), err error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: p.cfg.Socket, Net: "unix"})
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ECONNREFUSED) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			conn.Close()
		}
	}()
	if err := conn.SetDeadline(time.Now().Add(handoverTime)); err != nil {
		return nil, err
	}
	if _, err := io.WriteString(conn, "POST /handover HTTP/1.1\r\nHost: proxy\r\nContent-Length: 0\r\n\r\n"); err != nil {
		return nil, err
	}
	const maxSockets = 253 // the kernel's limit per message
	first, rights := make([]byte, 4<<10), make([]byte, unix.CmsgSpace(4*maxSockets))
	n, rn, _, _, err := conn.ReadMsgUnix(first, rights)
	if err != nil {
		return nil, err
	}
	head, rest, found := bytes.Cut(first[:n], []byte("\r\n\r\n"))
	if !found || !bytes.HasPrefix(head, []byte("HTTP/1.1 101 ")) {
		return nil, fmt.Errorf("its response is %q", head)
	}
	var in handoverState
	if err := json.NewDecoder(io.MultiReader(bytes.NewReader(rest), conn)).Decode(&in); err != nil {
		return nil, err
	}
	if err := p.adopt(in.Bindings, rights[:rn]); err != nil {
		return nil, err
	}
	p.set(ctx, in.State)
	loading, cancel := context.WithTimeout(ctx, loadTime) // the storage may have lost some
	defer cancel()
	p.certs.Await(loading, in.Secure)
	for _, b := range in.Bindings {
		p.serve(b, p.listeners[b].tcp)
	}
	// Keep the old control socket reachable, so that new states can be relayed to it.
	p.predecessor = p.oldSocket(in.PID)
	if err := os.Link(p.cfg.Socket, p.predecessor); err != nil {
		return nil, err
	}
	return func() {
		_, _ = conn.Write([]byte{'\n'}) // fails if the old process has exited
		conn.Close()
	}, nil
}

// adopt creates listeners from the file descriptors in a socket control message.
func (p *Proxy) adopt(bindings []binding, rights []byte) error {
	messages, err := unix.ParseSocketControlMessage(rights)
	if err != nil {
		return err
	}
	var fds []int
	for i := range messages {
		some, err := unix.ParseUnixRights(&messages[i])
		if err != nil {
			return err
		}
		fds = append(fds, some...)
	}
	if len(fds) != len(bindings) {
		return fmt.Errorf("%d sockets came for %d addresses", len(fds), len(bindings))
	}
	for i, b := range bindings {
		f := os.NewFile(uintptr(fds[i]), b.Address)
		l, err := net.FileListener(f)
		f.Close()
		if err != nil {
			return err
		}
		p.listeners[b] = &listener{tcp: l.(*net.TCPListener)}
	}
	return nil
}

// listenControl opens the control socket. It atomically replaces the socket of an earlier process, so that meshd always finds one.
func (p *Proxy) listenControl() (net.Listener, error) {
	next := p.cfg.Socket + ".new"
	if err := os.Remove(next); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: next, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	err = os.Chmod(next, 0o600)
	if err == nil {
		err = os.Rename(next, p.cfg.Socket)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}
