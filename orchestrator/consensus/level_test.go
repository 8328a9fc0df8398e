package consensus

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// After a downgrade, the newest snapshot may have a higher level, and the log may not reach back to the one before.
func TestSnapshotOfHigherLevelIsRefused(t *testing.T) {
	synctest.Test(t, testSnapshotOfHigherLevelIsRefused)
}

func testSnapshotOfHigherLevelIsRefused(t *testing.T) {
	c := newCluster(t, 1)
	p := c.leader(c.peers...)
	propose := func(name string) {
		_, err := p.Propose(ctx(t), createConfig(name))
		noError(t, err)
	}
	short := p.raft.ReloadableConfig()
	short.TrailingLogs = 1
	noError(t, p.raft.ReloadConfig(short))
	propose("first")
	noError(t, p.Snapshot())
	propose("second")
	propose("third")
	later := &store.Cluster{Level: store.Capability + 1}
	noError(t, p.store.Apply(p.raft.LastIndex(), store.Batch{Changes: []store.Change{{Action: store.Create, Kind: later.Kind(), Key: later.Key(), Object: later}}}))
	noError(t, p.Snapshot())
	p.down()

	n, err := Open(Config{Dir: p.dir, NodeID: p.id, Addr: p.addr, Store: store.New(), Server: rpc.NewServer(rpc.Config{Keeper: p.keeper})})
	if err == nil {
		noError(t, n.Close())
	}
	if err == nil || !strings.HasSuffix(err.Error(), "upgrade meshd") {
		t.Errorf("got %v, want the advice to upgrade", err)
	}
}
