package consensus

import (
	"context"
	"crypto/x509"
	"testing"
	"testing/synctest"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// allDemoted is an rpc.Authorizer that refuses the calls of managers, but lets them replicate.
type allDemoted struct{}

func (allDemoted) CheckManager(_ context.Context, id string) error {
	return rpc.Errorf(errdefs.ErrPermissionDenied, "node %s is not a manager", id)
}

func (allDemoted) CheckRaft(context.Context, *x509.Certificate) error { return nil }

// The API would tell its client that the user lacks a right.
func TestDemotedManagerIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		lead := c.leader(c.peers...)
		lead.cfg.Server.Authorize(allDemoted{})
		p := c.others(lead)[0]
		if _, err := p.Propose(t.Context(), createConfig("late")); !errdefs.IsUnavailable(err) {
			t.Errorf("a write: got %v, want an error of the class unavailable", err)
		}
		if err := p.Barrier(t.Context()); !errdefs.IsUnavailable(err) {
			t.Errorf("a read: got %v, want an error of the class unavailable", err)
		}
	})
}
