package consensus

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/support/eventually"
)

// An entry that cannot be decoded would halt every manager, and halt it again after each restart.
func TestProposalsThatCannotBeDecodedAreRejected(t *testing.T) {
	synctest.Test(t, testProposalsThatCannotBeDecodedAreRejected)
}

func testProposalsThatCannotBeDecodedAreRejected(t *testing.T) {
	c := newCluster(t, 2)
	lead := c.leader(c.peers...)
	follower := c.peers[0]
	if follower == lead {
		follower = c.peers[1]
	}
	var term store.Proposer
	eventually.True(t, "the leader may propose", func() bool {
		term = lead.AsLeader()
		_, err := term.Propose(ctx(t), createConfig("first"))
		return err == nil
	})
	for name, p := range map[string]store.Proposer{"leader": lead, "control loop": term, "follower": follower} {
		wrong := createConfig(name)
		wrong.Changes[0].Object.(*store.Config).Spec.Labels["text"] = "not UTF-8: \xff"
		if _, err := p.Propose(ctx(t), wrong); err == nil || !strings.Contains(err.Error(), "cannot be stored") {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := p.Propose(ctx(t), createConfig(name)); err != nil {
			t.Errorf("%s cannot propose any more: %v", name, err)
		}
	}
	synctest.Wait()
	lead.fsm.mu.Lock()
	defer lead.fsm.mu.Unlock()
	if n := len(lead.fsm.proposed); n > 0 {
		t.Errorf("%d entries are kept", n)
	}
}
