package consensus

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
)

// A manager that does not fetch the log gets no vote and does not count for the quorum. It gets
// its vote when it has recovered.
func TestLearnerWithoutLogGetsNoVote(t *testing.T) {
	synctest.Test(t, testLearnerWithoutLogGetsNoVote)
}

func testLearnerWithoutLogGetsNoVote(t *testing.T) {
	c := newCluster(t, 2)
	late := c.prepare("late", t.TempDir())
	srv := rpc.NewServer(rpc.Config{Keeper: late.keeper, Network: c.networkOf(late)})
	noError(t, srv.Listen(late.addr))
	life, end := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- srv.Serve(life) }()

	var lead *peer
	eventually.True(t, "it is a learner", func() bool {
		lead = c.leader(c.peers...)
		short, cancel := context.WithTimeout(ctx(t), 2*time.Second)
		defer cancel()
		err := lead.AddVoter(short, late.id, late.addr)
		_, in := lead.member(late.id)
		return err == nil && in
	})
	if m, _ := lead.member(late.id); m.Voter {
		t.Errorf("manager without a log: %+v", m)
	}
	_, err := lead.Propose(ctx(t), createConfig("meanwhile"))
	noError(t, err)
	if r, err := lead.Without(ctx(t), late.id); err != nil || r.Voters != 2 {
		t.Errorf("remaining voters: %+v, %v", r, err)
	}

	end()
	noError(t, <-served)
	c.start(late)
	c.peers = append(c.peers, late)
	c.addVoter(lead, late)
	eventually.True(t, "it has the new writes", func() bool { return has(late.store, "meanwhile") })
}
