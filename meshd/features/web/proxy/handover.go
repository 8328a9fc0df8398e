package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/fdpass"
	"github.com/meshd/meshd/meshd/routing"
)

// The new process inherits the listening sockets from the old one, so that no connection in their accept queues is lost:
//
//	new                              old
//	POST /handover                ->
//	                              <- the sockets, the state
//	nextCaller, for each caller   ->
//	                              <- its sockets
//	(serves; its own control socket
//	takes the place of the old one)
//	a byte                        ->
//	                                 (accepts nothing more, and ends when its connections have)
//
// For a moment, both accept connections with the same state. If the new process fails, the old one keeps serving.

const (
	// handoverTime is the timeout for the whole handover.
	handoverTime = 20 * time.Second
	// successorTime is how long a process that should stop waits for the handover. A busy machine takes seconds to start the next one,
	// and systemd kills this one after 90.
	successorTime = 30 * time.Second
	// nextCaller asks for the sockets of a caller. One message cannot carry those of all.
	nextCaller = 'c'
	// loadTime is how long a new process waits to load the certificates that the old one has.
	loadTime = 10 * time.Second
)

// handoverState is what the new process receives along with the sockets.
type handoverState struct {
	PID      int
	Bindings []binding // in the order of the sockets
	Secure   []string  // the host names for which there is a certificate
	State    routing.State
	Callers  []callerKey `json:",omitempty"`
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
	for _, l := range p.listeners {
		l.refuse()
	}
	for _, c := range p.callers {
		c.Refuse(true)
	}
	p.leaving.Store(true) // only now, or a client that is sent away could reconnect to this process
	p.cfg.Logger.Info("handover complete, draining connections")
	p.certs.Stop()
	go p.leaveQUIC()
}

// stopping tells meshd that the process should stop, so that it starts the next one.
type stopping struct {
	proxy   *Proxy
	asked   <-chan struct{}
	daemons atomic.Int64
}

// ServeHTTP implements http.Handler. The response begins when the process should stop, and lasts as long as both sides.
func (s *stopping) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.daemons.Add(1)
	defer s.daemons.Add(-1)
	select {
	case <-s.asked:
		if s.proxy.leaving.Load() || !s.proxy.view.Load().state.Needed() {
			w.WriteHeader(http.StatusNoContent) // it needs no successor
			return
		}
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	case <-r.Context().Done():
	}
}

// awaitSuccessor turns a stop into a handover. It waits only while meshd runs, so it delays no shutdown of the machine.
func (p *Proxy) awaitSuccessor(s *stopping) {
	end := time.Now().Add(successorTime)
	for s.daemons.Load() > 0 && p.view.Load().state.Needed() && !p.maintain() && (p.leaving.Load() || time.Now().Before(end)) {
		<-time.After(maintenance)
	}
}

// leaveQUIC shuts down HTTP/3 and frees its UDP ports for the new process.
func (p *Proxy) leaveQUIC() {
	ctx, cancel := context.WithTimeout(context.Background(), quicEnd)
	defer cancel()
	_ = p.quic.Shutdown(ctx)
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
	var sockets []syscall.Conn // they stay open, since p.mu is held
	for b, l := range p.listeners {
		if l.tcp != nil {
			sockets, out.Bindings = append(sockets, l.tcp), append(out.Bindings, b)
		}
	}
	if err := fdpass.Send(to, []byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: meshd-http\r\n\r\n"), sockets...); err != nil {
		return err
	}
	out.Callers = slices.Collect(maps.Keys(p.callers))
	text, err := json.Marshal(out) // without a final newline, which the decoder might leave unread
	if err != nil {
		return err
	}
	if _, err := to.Write(text); err != nil {
		return err
	}
	return p.handOverCallers(to, out.Callers)
}

// handOverCallers sends the sockets of callers until the new process confirms the handover.
func (p *Proxy) handOverCallers(to *net.UnixConn, keys []callerKey) error {
	for asked := make([]byte, 1); ; keys = keys[1:] {
		if _, err := io.ReadFull(to, asked); err != nil {
			return fmt.Errorf("the new process has not confirmed: %w", err)
		}
		if asked[0] != nextCaller || len(keys) == 0 {
			return nil
		}
		var sockets []syscall.Conn
		for _, l := range p.callers[keys[0]].Listeners {
			sockets = append(sockets, l)
		}
		if err := fdpass.Send(to, asked, sockets...); err != nil {
			return err
		}
	}
}

// inherit fetches the sockets of the callers, and applies the state.
func (p *Proxy) inherit(ctx context.Context, from *net.UnixConn, in *handoverState) (err error) {
	for _, key := range in.Callers {
		if _, err := from.Write([]byte{nextCaller}); err != nil {
			return err
		}
		if _, p.inherited[key], err = fdpass.Receive(from, 1, net.FileListener); err != nil {
			return err
		}
	}
	p.set(ctx, in.State)
	for _, l := range slices.Concat(slices.Collect(maps.Values(p.inherited))...) { // their containers are gone
		l.Close()
	}
	clear(p.inherited)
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
	first, sockets, err := fdpass.Receive(conn, 4<<10, net.FileListener)
	if err != nil {
		return nil, err
	}
	head, rest, found := bytes.Cut(first, []byte("\r\n\r\n"))
	if !found || !bytes.HasPrefix(head, []byte("HTTP/1.1 101 ")) {
		return nil, fmt.Errorf("its response is %q", head)
	}
	var in handoverState
	if err := json.NewDecoder(io.MultiReader(bytes.NewReader(rest), conn)).Decode(&in); err != nil {
		return nil, err
	}
	if len(sockets) != len(in.Bindings) {
		return nil, fmt.Errorf("%d sockets came for %d addresses", len(sockets), len(in.Bindings))
	}
	for i, b := range in.Bindings {
		p.listeners[b] = &listener{tcp: sockets[i].(*net.TCPListener)}
	}
	if err := p.inherit(ctx, conn, &in); err != nil {
		return nil, err
	}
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
