package consensus

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meshd/meshd/orchestrator/store"
)

// A seeded cluster starts with the seed's state, its log continues after the seed's index, and other managers can join.
func TestSeed(t *testing.T) {
	synctest.Test(t, testSeed)
}

func testSeed(t *testing.T) {
	state := store.New()
	state.Advance(1 << 50)
	if _, err := state.Local().Propose(context.Background(), createConfig("restored")); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, 0)
	p := c.prepare("seeded", t.TempDir())
	cfg := Config{Dir: p.dir, NodeID: p.id, Addr: p.addr, Store: state}
	noError(t, Seed(cfg))
	c.start(p)
	c.peers = append(c.peers, p)
	t.Cleanup(func() { p.stop() })
	lead := c.leader(p)
	index, err := lead.Propose(ctx(t), createConfig("new"))
	noError(t, err)
	if index <= 1<<50+1 || !has(p.store, "restored") {
		t.Errorf("the log continues at %d, restored: %v", index, has(p.store, "restored"))
	}
	second := c.add(t.TempDir())
	c.addVoter(lead, second)
	noError(t, second.Barrier(ctx(t)))
	if !has(second.store, "restored") || !has(second.store, "new") {
		t.Error("a new manager does not have the restored state")
	}
	if err := Seed(cfg); err == nil || !strings.Contains(err.Error(), "already contains") {
		t.Errorf("seeding over existing state: %v", err)
	}
}
