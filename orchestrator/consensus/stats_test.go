package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

func TestStats(t *testing.T) {
	synctest.Test(t, testStats)
}

func testStats(t *testing.T) {
	c := newCluster(t, 3)
	lead := c.leader(c.peers...)
	if _, err := lead.Propose(ctx(t), createConfig("one")); err != nil {
		t.Fatal(err)
	}
	synctest.Wait() // Propose may return before its time is recorded
	want := lead.Stats()
	if !want.Leading || want.Leader != lead.id || want.Members != 3 || want.Term == 0 || want.CommitIndex == 0 || want.CommitIndex > want.LastIndex {
		t.Errorf("leader: %+v", want)
	}
	if want.Commits.Count == 0 || want.Commits.Sum <= 0 || want.Commits.Buckets[10*time.Second] != want.Commits.Count {
		t.Errorf("commits of the leader: %+v", want.Commits)
	}
	for _, p := range c.others(lead) {
		eventually.True(t, "a follower has caught up", func() bool {
			s := p.Stats()
			return !s.Leading && s.Leader == lead.id && s.Term == want.Term && s.AppliedIndex >= want.CommitIndex && !s.LastContact.IsZero() && s.Commits.Count == 0
		})
	}
}
