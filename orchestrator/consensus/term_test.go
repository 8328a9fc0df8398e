package consensus

import (
	"testing"
	"testing/synctest"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

func TestTermProposerStopsAfterItsTerm(t *testing.T) {
	synctest.Test(t, testTermProposerStopsAfterItsTerm)
}

func testTermProposerStopsAfterItsTerm(t *testing.T) {
	c := newCluster(t, 3)
	var lead, next *peer
	var term store.Proposer
	eventually.True(t, "the leader may propose", func() bool {
		lead = c.leader(c.peers...)
		term = lead.AsLeader()
		_, err := term.Propose(ctx(t), createConfig("before"))
		return err == nil
	})
	noError(t, lead.TransferLeadership(ctx(t)))
	eventually.True(t, "another leader", func() bool { return !lead.IsLeader() })
	if _, err := term.Propose(ctx(t), createConfig("between")); err == nil {
		t.Error("a change of an earlier term was applied by another leader")
	}
	eventually.True(t, "the new leader's store is complete", func() bool {
		next = c.leader(c.peers...)
		return next.readyTerm.Load() != 0
	})
	noError(t, next.TransferLeadership(ctx(t)))
	if _, err := term.Propose(ctx(t), createConfig("after")); err == nil {
		t.Error("a change of an earlier term was applied in a later term")
	}
}
