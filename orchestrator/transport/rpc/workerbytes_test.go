package rpc

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
)

// A worker that sends as fast as it can must not occupy its manager's CPU.
func TestWorkerBytesPerSecond(t *testing.T) {
	const perSecond, burst = 100 << 10, 20 << 10
	r := newRig(t, func(s *Server) { s.workerBytes = NewRateLimiter(perSecond, burst) })
	take := func(w http.ResponseWriter, req *http.Request) {
		var in note
		if err := Read(req, &in); err != nil {
			Fail(w, err)
			return
		}
		Reply(w, nil)
	}
	r.server.Handle("/report", take, certs.RoleWorker, certs.RoleManager)
	poured := make(chan error, 1)
	r.server.Handle("/pour", func(w http.ResponseWriter, req *http.Request) {
		s, err := NewReceiver(w, req)
		if err != nil {
			return
		}
		defer s.Close()
		for err == nil {
			var n int
			if err = s.Next(&n); n == 100 {
				break
			}
		}
		poured <- err
	}, certs.RoleWorker)

	k := certstest.Keeper(t, r.ca, t.TempDir(), "busy", certs.RoleWorker)
	lasts := func(what string, least time.Duration, send func(*Client)) {
		t.Helper()
		start := time.Now()
		for range 2 { // the second connection belongs to the same worker
			c := NewClient(k)
			send(c)
			c.Close()
		}
		if took := time.Since(start); took < least {
			t.Errorf("%s took %v, want at least %v", what, took, least)
		}
	}
	lasts("2 requests of 50 KiB", 700*time.Millisecond, func(c *Client) {
		noError(t, c.Call(t.Context(), r.addr, "/report", note{strings.Repeat("x", 50<<10)}, nil))
	})
	lasts("200 small messages", time.Second, func(c *Client) {
		s, err := c.OpenSink(t.Context(), r.addr, "/pour")
		noError(t, err)
		defer s.Close()
		for n := range 101 {
			noError(t, s.Send(n))
		}
		noError(t, <-poured)
		noError(t, c.Call(t.Context(), r.addr, "/report", nil, nil))
	})
	r.server.Handle("/managers", take, certs.RoleManager)
	for _, path := range []string{"/unknown", "/managers"} {
		lasts("200 requests to "+path, time.Second, func(c *Client) {
			for range 100 {
				if c.Call(t.Context(), r.addr, path, nil, nil) == nil {
					t.Fatalf("a worker may call %s", path)
				}
			}
		})
	}
	// At a worker's rate, this call would time out.
	slow := newRig(t, func(s *Server) { s.workerBytes = NewRateLimiter(100, burst) })
	slow.server.Handle("/report", take, certs.RoleManager)
	noError(t, slow.manager.Call(t.Context(), slow.addr, "/report", note{strings.Repeat("x", 5*burst)}, nil))
}
