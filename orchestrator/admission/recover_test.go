package admission

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
)

// The manager to recover was down when another one joined. Its store does not contain that one,
// so Recover cannot block it.
func TestRecoveredClusterRefusesUnknownManager(t *testing.T) {
	t.Parallel()
	first := newCluster(t)
	second, third := addManager(t, first), addManager(t, first)
	second.down()
	unknown := addManager(t, first)
	for _, h := range []*host{unknown, third, first} {
		h.down()
	}
	noError(t, consensus.ForceNewCluster(consensus.Config{
		Dir: filepath.Join(second.dir, "raft"), NodeID: second.id, Addr: second.addr,
	}))
	second = start(t, second.keeper, second.dir, second.addr)
	noError(t, second.raft.Barrier(ctx(t)))
	noError(t, Recover(ctx(t), second.store, second.raft, second.id))
	if second.node(unknown.id) != nil {
		t.Fatal("the recovered store knows the manager that joined later")
	}

	if err := unknown.client.Call(ctx(t), second.addr, "/v1/barrier", nil, nil); !errdefs.IsPermissionDenied(err) {
		t.Errorf("a manager's call: %v", err)
	}
	c, _, err := unknown.client.DialRaft(ctx(t), second.addr)
	noError(t, err)
	defer c.Close()
	noError(t, c.SetReadDeadline(time.Now().Add(10*time.Second)))
	_, err = c.Read(make([]byte, 1))
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the raft connection was not closed")
	}
}

// Existing certificates may outlive the lifetime that is configured for new ones. If its block expired too early, a lost manager
// would become a worker and erase its log, which may have newer data.
func TestRecoverBlocksUntilOldCertificatesExpire(t *testing.T) {
	s, found := backedUp(t)
	change := func(fn func(*store.Tx)) {
		t.Helper()
		noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
			fn(tx)
			return nil
		}))
	}
	change(func(tx *store.Tx) {
		c := *tx.Cluster()
		c.Spec.CAConfig.NodeCertExpiry = time.Hour
		tx.Update(&c)
	})
	noError(t, Recover(ctx(t), s, s.Local(), found.NodeID))
	later := time.Now().Add(certs.DefaultLife - time.Hour)
	change(func(tx *store.Tx) { tx.BlockNodes(later, later.Add(time.Hour), "removed") }) // removes expired blocks
	s.View(func(v *store.View) {
		if !v.Blocked("old2") {
			t.Error("the lost manager is not blocked any more, but its certificate may be valid")
		}
	})
}
