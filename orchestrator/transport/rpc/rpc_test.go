package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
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

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type rig struct {
	ca      *certs.CA
	server  *Server
	addr    string
	worker  *Client
	manager *Client
	keeper  *certs.Keeper
	end     func()
}

// newRig starts a server, after the functions in change have changed it.
func newRig(t *testing.T, change ...func(*Server)) *rig {
	t.Helper()
	ca, err := certs.NewCA()
	noError(t, err)
	r := &rig{ca: ca, keeper: certstest.Keeper(t, ca, t.TempDir(), "m1", certs.RoleManager)}
	r.server = NewServer(Config{Keeper: r.keeper})
	for _, f := range change {
		f(r.server)
	}
	noError(t, r.server.Listen("127.0.0.1:0"))
	r.addr = r.server.Addr().String()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.server.Serve(ctx) }()
	r.worker = NewClient(certstest.Keeper(t, ca, t.TempDir(), "w1", certs.RoleWorker))
	r.manager = NewClient(certstest.Keeper(t, ca, t.TempDir(), "m2", certs.RoleManager))
	var ended atomic.Bool
	r.end = func() {
		if ended.Swap(true) {
			return
		}
		cancel()
		select {
		case err := <-done:
			noError(t, err)
		case <-time.After(time.Minute):
			t.Error("the server did not stop")
		}
		r.worker.Close()
		r.manager.Close()
	}
	t.Cleanup(r.end)
	return r
}

type note struct{ Text string }

func TestCall(t *testing.T) {
	r := newRig(t)
	r.server.Handle("/echo", func(w http.ResponseWriter, req *http.Request) {
		var in note
		if err := Read(req, &in); err != nil {
			Fail(w, err)
			return
		}
		Reply(w, note{Peer(req.Context()).NodeID + " says " + in.Text})
	}, certs.RoleWorker)
	var out note
	noError(t, r.worker.Call(t.Context(), r.addr, "/echo", note{"hello"}, &out))
	if out.Text != "w1 says hello" {
		t.Error(out.Text)
	}
	if err := r.manager.Call(t.Context(), r.addr, "/echo", nil, nil); !errdefs.IsPermissionDenied(err) {
		t.Errorf("request with a wrong role: %v", err)
	}
	text, err := certs.NewToken(r.ca.CertPEM())
	noError(t, err)
	token, err := certs.ParseToken(text)
	noError(t, err)
	anyone := NewJoinClient(token)
	defer anyone.Close()
	if err := anyone.Call(t.Context(), r.addr, "/echo", nil, nil); !errdefs.IsUnauthorized(err) {
		t.Errorf("without a certificate: %v", err)
	}
	r.server.Handle("/open", func(w http.ResponseWriter, req *http.Request) {
		if id := Peer(req.Context()); id != (certs.Identity{}) {
			t.Errorf("identity of an anonymous caller: %+v", id)
		}
		Reply(w, nil)
	})
	noError(t, anyone.Call(t.Context(), r.addr, "/open", nil, nil))
	if err := r.worker.Call(t.Context(), r.addr, "/nowhere", nil, nil); !errdefs.IsNotImplemented(err) {
		t.Errorf("unknown path: %v", err)
	}
	big := note{strings.Repeat("x", maxBody)}
	if err := r.worker.Call(t.Context(), r.addr, "/echo", big, nil); !errdefs.IsInvalidArgument(err) {
		t.Errorf("body above the limit: %v", err)
	}
	// The node is removed while its connection is open.
	r.server.SetBlocked(func(id string) bool { return id == "w1" })
	if err := r.worker.Call(t.Context(), r.addr, "/echo", nil, nil); !errdefs.IsPermissionDenied(err) {
		t.Errorf("removed node: %v", err)
	}
}

func TestErrorsKeepTheirClass(t *testing.T) {
	r := newRig(t)
	var fail error
	r.server.Handle("/fail", func(w http.ResponseWriter, _ *http.Request) { Fail(w, fail) })
	for _, c := range classes() {
		if c.name == "unknown" {
			continue
		}
		fail = c.make("the text of " + c.name)
		err := r.worker.Call(t.Context(), r.addr, "/fail", nil, nil)
		if err == nil || !c.is(err) || err.Error() != fail.Error() {
			t.Errorf("%s was received as %v", c.name, err)
		}
		if got := classOf(err).name; got != c.name {
			t.Errorf("%s was received as %s", c.name, got)
		}
	}
	fail = fmt.Errorf("wrapped: %w", errdefs.ErrNotFound)
	if err := r.worker.Call(t.Context(), r.addr, "/fail", nil, nil); !errdefs.IsNotFound(err) {
		t.Error(err)
	}
	r.server.Handle("/panic", func(http.ResponseWriter, *http.Request) { panic("oh") })
	err := r.worker.Call(t.Context(), r.addr, "/panic", nil, nil)
	if err == nil || err.Error() != "internal error in /panic" {
		t.Errorf("panic was received as %v", err)
	}
}

func TestStream(t *testing.T) {
	r := newRig(t)
	gone := make(chan struct{})
	r.server.Handle("/count", func(w http.ResponseWriter, req *http.Request) {
		var in note
		_ = Read(req, &in) // read before the stream starts, because its receiver may disconnect at any time
		s := NewSender(w)
		if in.Text == "stay" {
			defer close(gone) // the receiver may disconnect between any two messages
		}
		for i := range 3 {
			if s.Send(note{fmt.Sprint(i)}) != nil {
				return
			}
		}
		if in.Text == "stay" {
			<-req.Context().Done()
		}
	})
	s, err := r.worker.Open(t.Context(), r.addr, "/count", nil)
	noError(t, err)
	for i := range 3 {
		var n note
		noError(t, s.Next(&n))
		if n.Text != fmt.Sprint(i) {
			t.Errorf("message %d is %q", i, n.Text)
		}
	}
	if err := s.Next(&note{}); !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %v", err)
	}
	noError(t, s.Close())
	s, err = r.worker.Open(t.Context(), r.addr, "/count", note{"stay"})
	noError(t, err)
	noError(t, s.Next(&note{}))
	s.Close()
	select {
	case <-gone:
	case <-time.After(time.Minute):
		t.Error("the handler's context did not end")
	}
}

func TestServerStopsWithOpenStreams(t *testing.T) {
	r := newRig(t)
	r.server.Handle("/wait", func(w http.ResponseWriter, req *http.Request) {
		NewSender(w).Send(note{"here"})
		<-req.Context().Done()
	})
	s, err := r.worker.Open(t.Context(), r.addr, "/wait", nil)
	noError(t, err)
	noError(t, s.Next(&note{}))
	r.end()
	if err := s.Next(&note{}); err == nil {
		t.Error("the stream did not end")
	}
	s.Close()
	if err := r.worker.Call(t.Context(), r.addr, "/wait", nil, nil); !errdefs.IsUnavailable(err) || !errors.Is(err, ErrNotSent) {
		t.Errorf("stopped server: %v", err)
	}
}

// TestSink checks that messages arrive in order, and that both sides detect the end of the
// stream.
func TestSink(t *testing.T) {
	r := newRig(t)
	got, ended := make(chan note), make(chan error, 1)
	r.server.Handle("/pour", func(w http.ResponseWriter, req *http.Request) {
		s, err := NewReceiver(w, req)
		if err != nil {
			t.Error(err)
			return
		}
		defer s.Close()
		for {
			var n note
			if err := s.Next(&n); err != nil {
				ended <- err
				return
			}
			got <- n
		}
	}, certs.RoleWorker)
	if _, err := r.manager.OpenSink(t.Context(), r.addr, "/pour"); !errdefs.IsPermissionDenied(err) {
		t.Errorf("manager opened a stream for workers: %v", err)
	}
	s, err := r.worker.OpenSink(t.Context(), r.addr, "/pour")
	noError(t, err)
	for _, text := range []string{"one", "two", "three"} {
		noError(t, s.Send(note{text}))
		if n := <-got; n.Text != text {
			t.Errorf("got %q, want %q", n.Text, text)
		}
	}
	s.Close()
	if err := <-ended; err == nil {
		t.Error("the stream did not end with its sender")
	}
	if err := s.Send(note{"late"}); err == nil {
		t.Error("a message was sent after the end")
	}

	s, err = r.worker.OpenSink(t.Context(), r.addr, "/pour")
	noError(t, err)
	defer s.Close()
	noError(t, s.Send(note{"more"}))
	<-got
	r.end()
	if err := <-ended; err == nil {
		t.Error("the stream did not end with the server")
	}
	deadline := time.Now().Add(time.Minute)
	for s.Send(note{"into the void"}) == nil {
		if time.Now().After(deadline) {
			t.Fatal("the sender did not detect the server's end")
		}
	}
}

func TestRaftStream(t *testing.T) {
	r := newRig(t)
	go func() {
		for {
			c, err := r.server.Raft().Accept()
			if err != nil {
				return
			}
			go io.Copy(c, c)
		}
	}()
	c, id, err := r.manager.DialRaft(t.Context(), r.addr)
	noError(t, err)
	if id.NodeID != "m1" {
		t.Errorf("identity %+v", id)
	}
	_, err = c.Write([]byte("raft"))
	noError(t, err)
	got := make([]byte, 4)
	_, err = io.ReadFull(c, got)
	noError(t, err)
	if !bytes.Equal(got, []byte("raft")) {
		t.Errorf("%q", got)
	}
	w, _, err := r.worker.DialRaft(t.Context(), r.addr)
	if err == nil { // rejected after the handshake
		w.SetDeadline(time.Now().Add(time.Minute))
		w.Write([]byte("raft"))
		if _, err = w.Read(got); err == nil {
			t.Error("a worker opened a raft connection")
		}
		w.Close()
	}
	r.end() // also closes c
	if _, err := c.Read(got); err == nil {
		t.Error("the raft connection did not end with the server")
	}
	c.Close()
}

func TestForeignManager(t *testing.T) {
	r, other := newRig(t), newRig(t)
	err := r.worker.Call(t.Context(), other.addr, "/x", nil, nil)
	if !errors.Is(err, certs.ErrForeign) || !strings.Contains(err.Error(), other.addr) {
		t.Errorf("manager of another cluster: %v", err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	srv := &http.Server{}
	go srv.Serve(l)
	defer srv.Close()
	if err := r.worker.Call(t.Context(), l.Addr().String(), "/x", nil, nil); !errdefs.IsUnavailable(err) {
		t.Errorf("web server: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.worker.Call(ctx, r.addr, "/x", nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled request: %v", err)
	}
}

func TestClientUsesNewCertificate(t *testing.T) {
	r := newRig(t)
	r.server.Handle("/who", func(w http.ResponseWriter, req *http.Request) {
		Reply(w, note{string(Peer(req.Context()).Role)})
	}, certs.RoleManager, certs.RoleWorker)
	k := certstest.Keeper(t, r.ca, t.TempDir(), "n", certs.RoleWorker)
	c := NewClient(k)
	defer c.Close()
	var out note
	noError(t, c.Call(t.Context(), r.addr, "/who", nil, &out))
	key, csr, err := certs.NewRequest()
	noError(t, err)
	cert, err := r.ca.Sign(csr, certs.Identity{NodeID: "n", ClusterID: "c", Role: certs.RoleManager}, 0)
	noError(t, err)
	noError(t, k.Replace(key, cert, r.ca.CertPEM()))
	noError(t, c.Call(t.Context(), r.addr, "/who", nil, &out))
	if out.Text != string(certs.RoleManager) {
		t.Errorf("role after the promotion: %s", out.Text)
	}
}
