package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/proxy/http1"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
	"github.com/meshd/meshd/test/support/eventually"
)

// rawTask starts a backend that responds to each request with the raw text that respond returns. It counts its connections.
func rawTask(t *testing.T, respond func(*http.Request) string) (*backend, *atomic.Int64) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	var conns atomic.Int64
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			conns.Add(1)
			go func() {
				defer conn.Close()
				for r := bufio.NewReader(conn); ; {
					req, err := http.ReadRequest(r)
					if err != nil {
						return
					}
					text := respond(req)
					_, _ = io.WriteString(conn, text)
					if text == "" || strings.Contains(text, "Connection: close") {
						return
					}
				}
			}()
		}
	}()
	return newBackend(backendKey{task: "task", addr: netip.MustParseAddrPort(l.Addr().String()), protocol: route.HTTP}, "task"), &conns
}

// sendOnce makes one attempt. All requests have the same client.
func sendOnce(b *backend, r *http.Request) (*http.Response, error) {
	m, err := upstream.Serialize(r)
	if err != nil {
		return nil, err
	}
	m.From = &onlyClient
	return b.client.RoundTrip(r, m)
}

var onlyClient http1.Peer

func probe(t *testing.T, b *backend, method string) (int, string, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://task/", nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := sendOnce(b, req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return res.StatusCode, string(body), err
}

// A connection is reused if and only if its response is complete and it stays open.
func TestResponsesOfTasks(t *testing.T) {
	for name, c := range map[string]struct {
		method, response, body string
		status, conns          int
	}{
		"length":           {"GET", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok", 200, 1},
		"chunks":           {"GET", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "ok", 200, 1},
		"no body":          {"GET", "HTTP/1.1 204 No Content\r\n\r\n", "", 204, 1},
		"not modified":     {"GET", "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n", "", 304, 1},
		"only headers":     {"HEAD", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", "", 200, 1},
		"empty POST":       {"POST", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok", 200, 1},
		"early hints":      {"GET", "HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", "ok", 200, 1},
		"until the end":    {"GET", "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nok", "ok", 200, 3},
		"more than asked":  {"GET", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nokHTTP/1.1 200 OK\r\n\r\n", "ok", 200, 3},
		"wanted to go on":  {"GET", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: x\r\nConnection: Upgrade\r\n\r\n", "", 0, 3},
		"too many headers": {"GET", "HTTP/1.1 200 OK\r\nX: " + strings.Repeat("x", upstream.MaxResponseHeader) + "\r\n\r\n", "", 0, 3},
	} {
		b, conns := rawTask(t, func(*http.Request) string { return c.response })
		for range 3 {
			status, body, err := probe(t, b, c.method)
			if status != c.status || body != c.body || (err != nil) != (c.status == 0) {
				t.Errorf("%s: %d %q %v", name, status, body, err)
			}
		}
		if got := conns.Load(); got != int64(c.conns) {
			t.Errorf("%s: %d connections, want %d", name, got, c.conns)
		}
	}
}

// A safe request that races with the close of an idle connection is retried. Other requests check the connection first.
func TestStaleConnections(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		closed := make(chan struct{}, 10)
		go func() { // serves one request per connection, then closes it without notice
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				if _, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
					fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
				}
				conn.Close()
				closed <- struct{}{}
			}
		}()
		b := newBackend(backendKey{task: "task", addr: netip.MustParseAddrPort(l.Addr().String()), protocol: route.HTTP}, "task")
		for range 5 {
			if _, body, err := probe(t, b, method); body != "ok" {
				t.Errorf("%s: %q %v", method, body, err)
			}
			<-closed
		}
	}
}

// A client disconnect cancels the request to the task.
func TestCancelledRequest(t *testing.T) {
	asked := make(chan struct{})
	b, _ := rawTask(t, func(r *http.Request) string {
		asked <- struct{}{}
		<-t.Context().Done()
		return ""
	})
	ctx, cancel := context.WithCancel(t.Context())
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://task/", nil)
	go func() {
		<-asked
		cancel()
	}()
	b.enter()
	start := time.Now()
	x := exchange{request: req, backend: b, taskHost: "task", taskPath: "/", target: &target{Route: &route.Route{}}}
	if _, err := x.send(b, req); err != context.Canceled || time.Since(start) > deadline {
		t.Error(err)
	}
	if b.active.Load() != 0 || b.awaitingHeader.Load() != 0 {
		t.Error("the request still counts")
	}
}

// A POST gets only the connection of its own client. Clients with a single request leave no pile of idle connections.
func TestPostsKeepToTheirOwnConnection(t *testing.T) {
	var open atomic.Int64
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.RemoteAddr) }))
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		open.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	s.Start()
	defer s.Close()
	n := newNode(t)
	n.serve(service("a", "host=a.example tls=off", routing.Task{
		ID: "t", Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(s.Listener.Addr().String())},
	}))
	post := func(via *http.Client) string {
		return textOf(via.Post("http://a.example/", "text/plain", strings.NewReader("order")))
	}
	one, other := n.client(), n.client()
	eventually.True(t, "two clients reuse two connections", func() bool { // they expire on a busy machine
		a, b := post(one), post(other)
		if a == b {
			t.Fatalf("both clients have used %s", a)
		}
		return post(one) == a && post(other) == b
	})
	for range 100 {
		once := n.client()
		post(once)
		once.CloseIdleConnections()
	}
	if got := open.Load(); got > 50 {
		t.Errorf("%d connections are open after 100 clients have left", got)
	}
}
