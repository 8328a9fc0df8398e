package consensus

import (
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// An entry that cannot be decoded would halt every manager, and halt it again after each restart.
func TestProposalsThatCannotBeDecodedAreRejected(t *testing.T) {
	c := newCluster(t, 2)
	lead := c.leader(c.peers...)
	follower := c.peers[0]
	if follower == lead {
		follower = c.peers[1]
	}
	var term store.Proposer
	eventually(t, time.Minute, "the leader may propose", func() bool {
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
	lead.fsm.mu.Lock()
	defer lead.fsm.mu.Unlock()
	if n := len(lead.fsm.proposed); n > 0 {
		t.Errorf("%d entries are kept", n)
	}
}
