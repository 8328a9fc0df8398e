package http1

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

const deadline = 30 * time.Second

func settings(handler http.HandlerFunc) *http.Server {
	return &http.Server{Handler: handler, ReadHeaderTimeout: deadline, IdleTimeout: deadline}
}

// start returns the address of a server with these settings. At the end of the test, no connection may be left.
func start(t testing.TB, std *http.Server) string {
	l := listen(t)
	var open atomic.Int64
	std.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			open.Add(1)
		case http.StateClosed, http.StateHijacked:
			open.Add(-1)
		default:
			t.Error("unexpected state", state)
		}
	}
	s := New(std)
	if s.encryption == nil {
		go s.Serve(l)
	} else {
		go s.ServeTLS(l)
	}
	t.Cleanup(func() {
		l.Close()
		if err := s.Shutdown(t.Context()); err != nil && t.Context().Err() == nil {
			t.Error(err)
		}
		eventually.True(t, "all connections are closed", func() bool { return open.Load() == 0 })
	})
	return l.Addr().String()
}

// startStandard returns the address of net/http's server with the same settings.
func startStandard(t testing.TB, std *http.Server) string {
	l := listen(t)
	go std.Serve(l)
	t.Cleanup(func() { std.Close() })
	return l.Addr().String()
}

func listen(t testing.TB) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func dial(t testing.TB, addr string) *net.TCPConn {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(deadline))
	return conn.(*net.TCPConn)
}

// talk sends text on a new connection and returns all response lines, sorted and without the Date header.
func talk(t testing.TB, addr, text string) []string {
	t.Helper()
	conn := dial(t, addr)
	defer conn.Close()
	_, _ = io.WriteString(conn, text)
	conn.CloseWrite()
	reply, err := io.ReadAll(conn)
	if err != nil {
		return []string{fmt.Sprint(err)}
	}
	lines := slices.DeleteFunc(strings.Split(string(reply), "\r\n"), func(line string) bool { return strings.HasPrefix(line, "Date: ") })
	slices.Sort(lines)
	return lines
}
