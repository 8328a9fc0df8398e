package node

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
)

// lockedNode is a manager with locked data, without agent and data plane.
type lockedNode struct {
	t    *testing.T
	cfg  Config
	rec  Record
	node *Node
	stop func()
}

func newLockedNode(t *testing.T, ca *certs.CA, id string) *lockedNode {
	t.Helper()
	addr := netip.MustParseAddrPort(rpctest.FreeAddr(t))
	n := &lockedNode{
		t: t, cfg: Config{Dir: Dir(t.TempDir()), Logger: slog.New(slog.DiscardHandler)},
		rec: Record{NodeID: id, ClusterID: certstest.Cluster, ListenAddr: addr.String(), AdvertiseAddr: addr, DataAddr: addr.Addr()},
	}
	certstest.Keeper(t, ca, n.cfg.Dir.Certificates(), id, certs.RoleManager)
	_, err := certs.OpenVault(n.cfg.Dir.Raft(), nil, true)
	fatal(t, err)
	return n
}

// start starts the manager with its state on disk.
func (n *lockedNode) start(unlock certs.UnlockKey) {
	n.t.Helper()
	vault, err := certs.OpenVault(n.cfg.Dir.Raft(), unlock, false)
	fatal(n.t, err)
	keeper, err := certs.Load(n.cfg.Dir.Certificates(), vault)
	fatal(n.t, err)
	fatal(n.t, keeper.Keep(vault))
	n.node = &Node{cfg: n.cfg, log: n.cfg.Logger, record: n.rec, Keeper: keeper, Client: rpc.NewClient(keeper)}
	fatal(n.t, n.node.openManager(vault))
	ctx, cancel := context.WithCancel(context.Background())
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.node.Manager.Run(ctx) })
	n.stop = func() {
		cancel()
		if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
			n.t.Error(err)
		}
		n.node.Client.Close()
		n.stop = func() {}
	}
	n.t.Cleanup(func() { n.stop() })
}

// keepLock runs keepLock until ok returns true, or for the whole duration if ok is nil.
func (n *lockedNode) keepLock(d time.Duration, ok func() bool) {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), d)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- n.node.keepLock(ctx) }()
	for ok != nil && !ok() {
		if ctx.Err() != nil {
			n.t.Fatal("the manager's data was not locked in time")
		}
		time.Sleep(10 * time.Millisecond)
	}
	if ok != nil {
		cancel()
	}
	fatal(n.t, <-done)
}

// opens reports whether an unlock key opens this manager's data. It opens a copy, since opening the original removes files that the
// manager may be writing.
func (n *lockedNode) opens(unlock certs.UnlockKey) bool {
	dir, err := os.MkdirTemp("", "meshd-copy")
	fatal(n.t, err)
	defer os.RemoveAll(dir)
	text, err := os.ReadFile(filepath.Join(n.cfg.Dir.Raft(), "raft.key"))
	fatal(n.t, err)
	fatal(n.t, os.WriteFile(filepath.Join(dir, "raft.key"), text, 0o600))
	v, err := certs.OpenVault(dir, unlock, false)
	if err != nil {
		return false
	}
	if err := os.CopyFS(filepath.Join(dir, "certs"), os.DirFS(n.cfg.Dir.Certificates())); err != nil {
		return false // a temporary file was removed
	}
	_, err = certs.Load(filepath.Join(dir, "certs"), v)
	return err == nil
}

// found creates a cluster with these managers in the store.
func (n *lockedNode) found(ids ...string) {
	n.t.Helper()
	cluster := &store.Cluster{}
	cluster.ID = certstest.Cluster
	objects := []store.Object{cluster}
	for _, id := range ids {
		node := &store.Node{}
		node.ID, node.Spec.Role = id, swarm.NodeRoleManager
		objects = append(objects, node)
	}
	b := store.Batch{Time: time.Now().UTC()}
	for _, o := range objects {
		b.Changes = append(b.Changes, store.Change{Action: store.Create, Kind: o.Kind(), Key: o.Key(), Object: o})
	}
	_, err := n.node.Manager.Propose(n.t.Context(), b)
	fatal(n.t, err)
}

// setUnlockKey stores an unlock key in the replicated state.
func (n *lockedNode) setUnlockKey(key certs.UnlockKey) {
	n.t.Helper()
	fatal(n.t, store.Transact(n.t.Context(), n.node.Manager.Store(), n.node.Manager, func(tx *store.Tx) error {
		c := *tx.Cluster()
		c.UnlockKey = key.String()
		tx.Update(&c)
		return nil
	}))
}

func fatal(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each change of the unlock key replaces the data key, so an old key file is useless with the old unlock key. A manager that starts
// without a quorum has an old unlock key in its snapshot. It must not lock its data with that key.
func TestUnlockKeyChanges(t *testing.T) {
	ca, err := certs.NewCA()
	fatal(t, err)
	a, b := newLockedNode(t, ca, "a"), newLockedNode(t, ca, "b")
	a.start(nil)
	fatal(t, a.node.Manager.Bootstrap())
	a.found("a", "b")
	b.start(nil)
	// On a busy machine b may become a voter later.
	votes := func(m consensus.Member) bool { return m.ID == "b" && m.Voter }
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		err := a.node.Manager.AddVoter(t.Context(), "b", b.rec.AdvertiseAddr.String())
		if err == nil && slices.ContainsFunc(a.node.Manager.Members(), votes) {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("b is not a voter: %v", err)
		}
	}
	first, second := certs.NewUnlockKey(), certs.NewUnlockKey()
	a.setUnlockKey(first)
	a.keepLock(time.Minute, func() bool { return a.opens(first) && settled(t, a) })
	err = a.node.Manager.Snapshot()
	for deadline := time.Now().Add(time.Minute); err != nil && time.Now().Before(deadline); err = a.node.Manager.Snapshot() {
		// The leader may have made b a voter again. Raft takes no snapshot before the next entry.
		a.setUnlockKey(first)
	}
	fatal(t, err)
	copied := filepath.Join(t.TempDir(), "raft.key")
	fatal(t, os.MkdirAll(filepath.Dir(copied), 0o700))
	text, err := os.ReadFile(filepath.Join(a.cfg.Dir.Raft(), "raft.key"))
	fatal(t, err)
	fatal(t, os.WriteFile(copied, text, 0o600))

	a.setUnlockKey(second)
	a.keepLock(time.Minute, func() bool { return a.opens(second) && settled(t, a) })
	stolen, err := certs.OpenVault(filepath.Dir(copied), first, false)
	fatal(t, err)
	if _, err := certs.Load(a.cfg.Dir.Certificates(), stolen); err == nil {
		t.Error("the old key file opens the private key")
	}

	a.stop()
	b.stop()
	if a.opens(first) || !a.opens(second) {
		t.Fatal("the data is not locked with the newest unlock key")
	}
	a.start(second)
	if key := a.unlockKey(); key != first.String() {
		t.Fatalf("the snapshot should have the old unlock key, it has %q", key)
	}
	a.keepLock(2*time.Second, nil)
	if a.opens(first) || !a.opens(second) {
		t.Error("a restart without a quorum locked the data with the old unlock key")
	}
	b.start(nil) // it was stopped during the changes, so it needs no key yet
	b.keepLock(time.Minute, func() bool { return b.opens(second) && settled(t, b) })
}

func (n *lockedNode) unlockKey() (key string) {
	n.node.Manager.Store().View(func(v *store.View) {
		if c := v.Cluster(); c != nil {
			key = c.UnlockKey
		}
	})
	return key
}

// settled reports whether the key file contains a single, encrypted data key.
func settled(t *testing.T, n *lockedNode) bool {
	t.Helper()
	info, err := os.Stat(filepath.Join(n.cfg.Dir.Raft(), "raft.key"))
	fatal(t, err)
	const size = 72
	return info.Size() == size
}
