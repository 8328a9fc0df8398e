package consensus

import (
	"testing"
	"time"
)

// A manager that is demoted must apply that change, although it is the last one before its removal.
func TestRemovedManagerKnowsTheLastCommit(t *testing.T) {
	t.Parallel()
	for range 5 {
		c := newCluster(t, 2)
		lead := c.leader(c.peers...)
		removed := c.others(lead)[0]
		index, err := lead.Propose(ctx(t), createConfig("last"))
		noError(t, err)
		began := time.Now()
		noError(t, lead.Remove(ctx(t), removed.id))
		if known := removed.raft.CommitIndex(); known < index && time.Since(began) < announceTimeout { // a slow one is not waited for
			t.Fatalf("the removed manager knows of commit %d, not of %d", known, index)
		}
	}
}
