package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// fakeSessions is a manager's Sessions that calls the invited nodes directly.
type fakeSessions struct {
	mu    sync.Mutex
	nodes map[string]func([]protocol.Tunnel)
	// missed is called for an invitation of a node without a session, if it is not nil.
	missed func()
}

func (s *fakeSessions) Invite(node string, t protocol.Tunnel) bool {
	s.mu.Lock()
	accept, missed := s.nodes[node], s.missed
	s.mu.Unlock()
	if accept != nil {
		accept([]protocol.Tunnel{t})
	} else if missed != nil {
		missed()
	}
	return accept != nil
}

func (s *fakeSessions) set(node string, accept func([]protocol.Tunnel)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[node] = accept
}

type manager struct {
	addr     string
	sessions *fakeSessions
	hub      *Hub
	down     sync.Map // node IDs
}

// cluster returns n managers that are connected by TLS.
func cluster(t *testing.T, ca *certs.CA, n int) []*manager {
	t.Helper()
	var all []*manager
	addrs := func() []string {
		var out []string
		for _, m := range all {
			out = append(out, m.addr)
		}
		return out
	}
	for i := range n {
		k := certstest.Keeper(t, ca, t.TempDir(), fmt.Sprint("m", i), certs.RoleManager)
		server := rpc.NewServer(rpc.Config{Keeper: k})
		if err := server.Listen("127.0.0.1:0"); err != nil {
			t.Fatal(err)
		}
		client := rpc.NewClient(k)
		t.Cleanup(client.Close)
		m := &manager{addr: server.Addr().String(), sessions: &fakeSessions{nodes: map[string]func([]protocol.Tunnel){}}}
		m.hub = NewHub(HubConfig{
			Self: func() string { return m.addr }, Managers: addrs, Sessions: m.sessions, Caller: client,
			Down:     func(node string) bool { _, down := m.down.Load(node); return down },
			Incoming: server.Tunnels(), PeerOf: rpc.PeerOf, Logger: slog.New(slog.DiscardHandler),
		})
		m.hub.Register(server)
		run(t, server.Serve)
		run(t, m.hub.Run)
		all = append(all, m)
	}
	return all
}

// run runs f until the test ends. f must then return nil.
func run(t *testing.T, f func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func newNode(t *testing.T, ca *certs.CA, name string, h http.Handler) *Node {
	t.Helper()
	client := rpc.NewClient(certstest.Keeper(t, ca, t.TempDir(), name, certs.RoleWorker))
	t.Cleanup(client.Close)
	n := NewNode(NodeConfig{Dial: client.DialTunnel, Handler: h, Logger: slog.New(slog.DiscardHandler)})
	run(t, n.Run)
	return n
}

func newCA(t *testing.T) *certs.CA {
	t.Helper()
	ca, err := certs.NewCA()
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func get(ctx context.Context, m *manager, node, path string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node+path, nil)
	if err != nil {
		return "", err
	}
	resp, err := m.hub.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

func echo(name string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, "%s: %s", name, r.URL.Path) })
}

func TestEveryManagerReachesEveryNode(t *testing.T) {
	ca := newCA(t)
	all := cluster(t, ca, 3)
	for i, name := range []string{"n0", "n1"} {
		all[i].sessions.set(name, newNode(t, ca, name, echo(name)).Accept)
	}
	for range 3 { // later requests may reuse a connection
		for _, m := range all {
			for _, name := range []string{"n0", "n1"} {
				got, err := get(t.Context(), m, name, "/hello")
				if err != nil || got != name+": /hello" {
					t.Errorf("response of %s: %q, %v", name, got, err)
				}
			}
		}
	}
}

func TestRequestToDownNodeFailsAtOnce(t *testing.T) {
	all := cluster(t, newCA(t), 2)
	all[0].down.Store("gone", true)
	_, err := get(t.Context(), all[0], "gone", "/")
	if !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "node gone is not connected") {
		t.Error(err)
	}
}

// A node briefly has no session while it replaces one, and an invitation sent in the old session may be
// lost.
func TestRequestWaitsForNextSession(t *testing.T) {
	ca := newCA(t)
	m := cluster(t, ca, 1)[0]
	n := newNode(t, ca, "n", echo("n"))
	m.sessions.missed = func() {
		m.sessions.set("n", func([]protocol.Tunnel) { m.sessions.set("n", n.Accept) })
	}
	if got, err := get(t.Context(), m, "n", "/"); err != nil || got != "n: /" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestNodeThatDoesNotConnect(t *testing.T) {
	all := cluster(t, newCA(t), 1)
	all[0].sessions.set("deaf", func([]protocol.Tunnel) {})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := get(ctx, all[0], "deaf", "/"); err == nil {
		t.Error("a node that did not connect returned a response")
	}
}

// Another node that knows the number of an invitation is rejected.
func TestOnlyInvitedNodeIsAccepted(t *testing.T) {
	ca := newCA(t)
	all := cluster(t, ca, 1)
	other := newNode(t, ca, "other", echo("other"))
	invited := newNode(t, ca, "invited", echo("invited"))
	all[0].sessions.set("invited", func(ts []protocol.Tunnel) {
		other.Accept(ts)
		invited.Accept(ts)
	})
	for range 5 {
		all[0].hub.transport.CloseIdleConnections()
		if got, err := get(t.Context(), all[0], "invited", "/"); err != nil || got != "invited: /" {
			t.Errorf("%q, %v", got, err)
		}
	}
}

func TestCancelledRequestEndsOnNode(t *testing.T) {
	ca := newCA(t)
	all := cluster(t, ca, 1)
	began, ended := make(chan struct{}), make(chan struct{})
	n := newNode(t, ca, "n", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		close(began)
		<-r.Context().Done()
		close(ended)
	}))
	all[0].sessions.set("n", n.Accept)
	ctx, cancel := context.WithCancel(t.Context())
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		_, _ = get(ctx, all[0], "n", "/") // may succeed or fail
	}()
	<-began
	cancel()
	<-returned
	select {
	case <-ended:
	case <-time.After(30 * time.Second):
		t.Error("the handler on the node still runs after the request was cancelled")
	}
}

// A node without power does not close its connections.
func TestRequestsEndWhenNodeIsDown(t *testing.T) {
	ca := newCA(t)
	m := cluster(t, ca, 1)[0]
	began, over := make(chan string, 2), make(chan struct{})
	defer close(over)
	addNode := func(name string) {
		m.sessions.set(name, newNode(t, ca, name, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			began <- name
			<-over // not the end of the request, because then there would be a response
		})).Accept)
	}
	addNode("down")
	addNode("up")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan string, 2)
	for _, name := range []string{"down", "up"} {
		go func() {
			if _, err := get(ctx, m, name, "/"); err != nil {
				ended <- name
			}
		}()
		<-began
	}
	m.down.Store("down", true)
	if got := <-ended; got != "down" {
		t.Errorf("the request to %s ended", got)
	}
	open := m.hub.openConns()
	for end := time.Now().Add(time.Minute); len(open) > 1 && time.Now().Before(end); open = m.hub.openConns() {
		time.Sleep(time.Millisecond) // the request may end shortly before the hub removes the connection
	}
	if len(open) != 1 || open[0].node != "up" {
		t.Errorf("%d connections are open", len(open))
	}
	cancel()
	<-ended
}

// After an upgrade, each side may close its writing side and still read.
func TestCloseWriteAfterUpgrade(t *testing.T) {
	ca := newCA(t)
	all := cluster(t, ca, 1)
	n := newNode(t, ca, "n", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
		heard, err := io.ReadAll(buf)
		fmt.Fprintf(conn, "heard %q, %v", heard, err)
	}))
	all[0].sessions.set("n", n.Accept)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://n/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
	resp, err := all[0].hub.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	stream := resp.Body.(interface {
		io.ReadWriter
		CloseWrite() error
	})
	_, err = io.WriteString(stream, "all that there is")
	if err := errors.Join(err, stream.CloseWrite()); err != nil {
		t.Fatal(err)
	}
	if answer, err := io.ReadAll(stream); err != nil || string(answer) != `heard "all that there is", <nil>` {
		t.Errorf("%q, %v", answer, err)
	}
}

// A node closes upgraded connections when it stops, although its HTTP server does not track them.
func TestUpgradedConnectionEndsWithNode(t *testing.T) {
	ca := newCA(t)
	m := cluster(t, ca, 1)[0]
	client := rpc.NewClient(certstest.Keeper(t, ca, t.TempDir(), "n", certs.RoleWorker))
	t.Cleanup(client.Close)
	ended := make(chan struct{})
	n := NewNode(NodeConfig{Dial: client.DialTunnel, Logger: slog.New(slog.DiscardHandler), Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		defer close(ended)
		conn, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		fmt.Fprint(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
		io.Copy(io.Discard, buf)
	})})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go n.Run(ctx)
	m.sessions.set("n", n.Accept)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://n/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
	resp, err := m.hub.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	stop()
	select {
	case <-ended:
	case <-time.After(20 * time.Second):
		t.Error("the connection is still open")
	}
}

// Two managers send requests to a node, and one of them is demoted.
func TestHangUp(t *testing.T) {
	ca := newCA(t)
	all := cluster(t, ca, 2)
	began, over := make(chan struct{}, 2), make(chan struct{})
	n := newNode(t, ca, "n", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		began <- struct{}{}
		<-over
		io.WriteString(w, "done")
	}))
	type result struct {
		manager int
		text    string
		err     error
	}
	ended := make(chan result, 2)
	for i, m := range all {
		m.sessions.set("n", n.Accept)
		go func() {
			text, err := get(t.Context(), m, "n", "/")
			ended <- result{i, text, err}
		}()
		<-began
	}
	n.Disconnect(all[0].addr)
	if r := <-ended; r.manager != 0 || r.err == nil {
		t.Errorf("the first request to end is %+v", r)
	}
	close(over)
	if r := <-ended; r.text != "done" {
		t.Errorf("request of the other manager: %+v", r)
	}
}
