package rpc

import (
	"bytes"
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
)

// roles is an Authorizer for which either all nodes are managers or none.
type roles struct{ demoted atomic.Bool }

func (r *roles) CheckManager(_ context.Context, nodeID string) error {
	if r.demoted.Load() {
		return Errorf(errdefs.ErrPermissionDenied, "node %s is not a manager", nodeID)
	}
	return nil
}

func (r *roles) CheckRaft(ctx context.Context, c *x509.Certificate) error {
	return r.CheckManager(ctx, c.Subject.CommonName)
}

// streamUntilDone sends one message and waits for the end of the request.
func streamUntilDone(w http.ResponseWriter, r *http.Request) {
	if NewSender(w).Send(note{"here"}) == nil {
		<-r.Context().Done()
	}
}

func open(t *testing.T, c *Client, addr, path string) *Stream {
	t.Helper()
	s, err := c.Open(t.Context(), addr, path, nil)
	noError(t, err)
	t.Cleanup(func() { s.Close() })
	noError(t, s.Next(&note{}))
	return s
}

// expectEnd fails the test unless next returns an error within a minute.
func expectEnd(t *testing.T, what string, next func() error) {
	t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- next() }()
	select {
	case err := <-ended:
		if err == nil {
			t.Errorf("%s: received data", what)
		}
	case <-time.After(time.Minute):
		t.Errorf("%s did not end", what)
	}
}

func read(c net.Conn) func() error {
	return func() error { _, err := c.Read(make([]byte, 1)); return err }
}

// TestDemotedManager checks that a demoted node loses access to the manager-only routes and
// connections, even with a manager's certificate. Requests that workers may send continue.
func TestDemotedManager(t *testing.T) {
	r := newRig(t)
	var present roles
	r.server.Authorize(&present)
	r.server.Handle("/managers", streamUntilDone, certs.RoleManager)
	r.server.Handle("/nodes", streamUntilDone, certs.RoleManager, certs.RoleWorker)

	ofManagers, ofNodes := open(t, r.manager, r.addr, "/managers"), open(t, r.manager, r.addr, "/nodes")
	raft, _, err := r.manager.DialRaft(t.Context(), r.addr)
	noError(t, err)
	defer raft.Close()
	_, err = r.server.Raft().Accept()
	noError(t, err)

	present.demoted.Store(true)
	expectEnd(t, "the stream for managers", func() error { return ofManagers.Next(&note{}) })
	expectEnd(t, "the connection to raft", read(raft))
	if err := r.manager.Call(t.Context(), r.addr, "/managers", nil, nil); !errdefs.IsPermissionDenied(err) {
		t.Errorf("manager-only request: %v", err)
	}
	again, _, err := r.manager.DialRaft(t.Context(), r.addr)
	if err == nil {
		defer again.Close()
		expectEnd(t, "another connection to raft", read(again))
	}

	// A removed node loses everything else, too.
	r.server.SetBlocked(func(id string) bool { return id == "m2" })
	expectEnd(t, "the stream for nodes", func() error { return ofNodes.Next(&note{}) })
}

// A manager that was removed while it was down retries indefinitely. It is logged once.
func TestRejectedManagerIsLoggedOnce(t *testing.T) {
	var log bytes.Buffer
	r := newRig(t, func(s *Server) { s.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	var present roles
	present.demoted.Store(true)
	r.server.Authorize(&present)
	other := NewClient(certstest.Keeper(t, r.ca, t.TempDir(), "m3", certs.RoleManager))
	defer other.Close()
	for range 5 {
		for _, c := range []*Client{r.manager, other} {
			if conn, _, err := c.DialRaft(t.Context(), r.addr); err == nil {
				expectEnd(t, "the connection to raft", read(conn))
				conn.Close()
			}
		}
	}
	r.end() // ends logging
	for _, node := range []string{"m2", "m3"} {
		if n := strings.Count(log.String(), "node="+node+" "); n != 1 {
			t.Errorf("%s is logged %d times:\n%s", node, n, log.String())
		}
	}
}
