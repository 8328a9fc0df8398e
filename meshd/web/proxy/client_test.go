package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/web/route"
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

func messageOf(r *http.Request) *upstream.Message {
	x := exchange{request: r, taskHost: r.Host, taskURL: r.URL, target: &target{Route: &route.Route{}}}
	return &upstream.Message{Text: x.appendMessage(nil), Early: func(int, http.Header) {}}
}

func probe(t *testing.T, b *backend, method string) (int, string, error) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://task/", nil)
	if err != nil {
		t.Fatal(err)
	}
	b.enter()
	res, err := b.send(b, req, messageOf(req))
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	b.active.Add(-1)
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
	if _, err := b.send(b, req, messageOf(req)); err != context.Canceled || time.Since(start) > deadline {
		t.Error(err)
	}
	if b.active.Load() != 0 || b.awaitingHeader.Load() != 0 {
		t.Error("the request still counts")
	}
}
