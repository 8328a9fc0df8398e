package rpc

import (
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
)

// renew gives a node a certificate that is valid for both the old and the next CA, and makes it
// trust root.
func renew(t *testing.T, k *certs.Keeper, old, next, root *certs.CA) {
	t.Helper()
	key, csr, err := k.Request()
	noError(t, err)
	cert, err := next.Sign(csr, k.Identity(), 0)
	noError(t, err)
	cross, err := old.CrossSign(next)
	noError(t, err)
	noError(t, k.Replace(key, append(append(cert, cross...), next.CertPEM()...), root.CertPEM()))
}

// verified waits until the server has reverified all connections with its current root.
func (r *rig) verified(t *testing.T) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		all := true
		r.server.conns.Range(func(c, _ any) bool {
			all = all && connOf(c.(*tls.Conn)).generation.Load() == r.keeper.Generation()
			return true
		})
		if all {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatal("connections of an old root were not closed")
		}
	}
}

// Connections with certificates of an old root are closed when the root is replaced, and not
// earlier.
func TestConnectionsOfOldRootAreClosed(t *testing.T) {
	r := newRig(t)
	next, err := certs.NewCA()
	noError(t, err)
	more := make(chan struct{})
	r.server.Handle("/more", func(w http.ResponseWriter, req *http.Request) {
		s := NewSender(w)
		for s.Send(note{"here"}) == nil {
			select {
			case <-more:
			case <-req.Context().Done():
				return
			}
		}
	}, certs.RoleWorker)
	goesOn := func(s *Stream) {
		t.Helper()
		more <- struct{}{}
		noError(t, s.Next(&note{}))
	}
	former := open(t, r.worker, r.addr, "/more")
	raft, _, err := r.manager.DialRaft(t.Context(), r.addr)
	noError(t, err)
	defer raft.Close()
	_, err = r.server.Raft().Accept()
	noError(t, err)

	renew(t, r.keeper, r.ca, next, r.ca) // both roots are trusted
	r.verified(t)
	goesOn(former)

	k := certstest.Keeper(t, r.ca, t.TempDir(), "w2", certs.RoleWorker)
	renew(t, k, r.ca, next, r.ca)
	renewed := NewClient(k)
	defer renewed.Close()
	renew(t, r.keeper, r.ca, next, next)
	expectEnd(t, "the stream by a former root", func() error { return former.Next(&note{}) })
	expectEnd(t, "the connection to raft by a former root", read(raft))
	stays := open(t, renewed, r.addr, "/more")
	renew(t, r.keeper, r.ca, next, next)
	r.verified(t)
	goesOn(stays)
}
