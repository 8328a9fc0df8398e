package dashboard

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/api/wire"
)

func TestPageNeedsNoLogin(t *testing.T) {
	_, address := newAPI(t).serve(t, func(c *Config) { c.Users = team(t) })
	b := newBrowser(t, address)
	for path, want := range map[string]int{
		"/": 200, "/app.js": 200, "/assets/logo.svg": 200, "/live": 404, "/activity": 404, "/app.js/../live": 404, "/x.js/%2e%2e/live": 404, "/api/mesh/dashboard/live": 401,
	} {
		if status, text := b.call("GET", path, ""); status != want {
			t.Errorf("%s: %d %s, want %d", path, status, text, want)
		}
	}
	if status, _ := b.call("POST", "/app.js", ""); status != 405 {
		t.Errorf("POST: %d", status)
	}
}

func TestStreamsArriveAtOnceAndEndWithTheSession(t *testing.T) {
	a, users := newAPI(t), team(t)
	s, address := a.serve(t, func(c *Config) { c.Users = users })
	vic := newBrowser(t, address)
	vic.login("vic", password)
	go func() { a.events <- "one" }()
	res := vic.send("GET", "/api/mesh/dashboard/live", "")
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	for _, want := range []string{"one", "two"} {
		if !lines.Scan() || lines.Text() != "data: "+want || !lines.Scan() {
			t.Fatalf("event %q, want %q", lines.Text(), want)
		}
		if want == "one" {
			a.events <- "two"
		}
	}
	if err := users.remove("vic"); err != nil {
		t.Fatal(err)
	}
	s.sessions.dropEnded()
	if lines.Scan() {
		t.Errorf("a removed user gets %q", lines.Text())
	}
}

func TestForwardedRequests(t *testing.T) {
	a := newAPI(t)
	got := make(chan *http.Request, 1)
	a.HandleFunc("POST /services/create", func(w http.ResponseWriter, r *http.Request) {
		got <- r
		w.Header().Set("Set-Cookie", "a=b")
		w.WriteHeader(http.StatusCreated)
	})
	s, address := a.serve(t, func(*Config) {})
	b := newBrowser(t, address)
	b.call("GET", "/"+s.loginLink(), "")
	if status, text := b.call("POST", "/api/services/create", `{"Name":"web"}`, "Origin", address, "X-Registry-Auth", "abc", "Upgrade", "tcp", "Connection", "Upgrade"); status != 201 {
		t.Fatalf("%d %s", status, text)
	}
	r := <-got
	for _, name := range []string{"Cookie", "Origin", "Upgrade", requestHeader} {
		if r.Header.Get(name) != "" {
			t.Errorf("the API gets the header %s", name)
		}
	}
	if r.Header.Get("X-Registry-Auth") != "abc" || r.Host != "meshd" || r.ContentLength != int64(len(`{"Name":"web"}`)) {
		t.Errorf("the API gets %v", r)
	}
	// The server reads all of this body. With a longer one, it could reset the connection before the client has read the response.
	if status, text := b.call("POST", "/api/images/load", strings.Repeat("x", wire.MaxBody+1)); status != 413 {
		t.Errorf("a large body: %d %s", status, text)
	}
}

func TestClusterIsGone(t *testing.T) {
	s, address := newAPI(t).serve(t, func(c *Config) {
		c.Dial = func(context.Context) (net.Conn, error) { return nil, errors.New("no route to host") }
	})
	b := newBrowser(t, address)
	b.call("GET", "/"+s.loginLink(), "")
	if status, text := b.call("GET", "/api/services", ""); status != 502 || !strings.Contains(text, `"message":"`+awayText+`"`) {
		t.Errorf("%d %s", status, text)
	}
}

func TestClientsThatDoNotReadAreDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer client.Close()
		stalled := make(chan time.Duration)
		srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w, finish := withWriteTimeout(w)
			defer finish()
			stream := http.NewResponseController(w)
			_, _ = io.WriteString(w, "first")
			if err := stream.Flush(); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Hour) // an idle stream must not time out
			began := time.Now()
			_, _ = io.WriteString(w, "second")
			if stream.Flush() == nil {
				t.Error("a client received what it has not read")
			}
			stalled <- time.Since(began)
		})}
		go srv.Serve(&oneConn{conn: server, closed: make(chan struct{})})
		defer srv.Close()
		_, _ = io.WriteString(client, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := http.ReadResponse(bufio.NewReader(client), nil); err != nil {
			t.Fatal(err)
		}
		if after := <-stalled; after != writeTimeout {
			t.Errorf("disconnected after %v, want %v", after, writeTimeout)
		}
	})
}

// oneConn is a listener that accepts one connection.
type oneConn struct {
	conn   net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *oneConn) Accept() (net.Conn, error) {
	if c := l.conn; c != nil {
		l.conn = nil
		return c, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}

func (l *oneConn) Addr() net.Addr { return &net.TCPAddr{} }

func (l *oneConn) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func TestOnlyPreviewsAreDryRuns(t *testing.T) {
	for request, want := range map[[2]string]bool{
		{"/mesh/stacks/shop/rollback", `{"DryRun":true}`}: true,
		{"/mesh/volumes/data/restore", `{"ID":"1"}`}:      false,
		{"/services/web/update", `{"DryRun":true}`}:       false,
	} {
		if got := isDryRun(request[0], []byte(request[1])); got != want {
			t.Errorf("%s: got %v, want %v", request, got, want)
		}
	}
}
