package consensus

import (
	"testing"
	"testing/synctest"
)

// A manager that is demoted must apply that change, although it is the last one before its removal.
func TestRemovedManagerKnowsTheLastCommit(t *testing.T) {
	for range 5 {
		synctest.Test(t, testRemovedManagerKnowsTheLastCommit)
	}
}

func testRemovedManagerKnowsTheLastCommit(t *testing.T) {
	c := newCluster(t, 2)
	lead := c.leader(c.peers...)
	removed := c.others(lead)[0]
	index, err := lead.Propose(ctx(t), createConfig("last"))
	noError(t, err)
	noError(t, lead.Remove(ctx(t), removed.id))
	if known := removed.raft.CommitIndex(); known < index {
		t.Fatalf("the removed manager knows of commit %d, not of %d", known, index)
	}
}
