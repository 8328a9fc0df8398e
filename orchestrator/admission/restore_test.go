package admission

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// backedUp returns the state of a new swarm of the managers old1 and old2 and the worker old3, and the first one's key.
func backedUp(t *testing.T) (*store.Store, InitResult) {
	t.Helper()
	found, err := InitCluster(t.Context(), InitConfig{
		Request:     swarm.InitRequest{AutoLockManagers: true},
		Description: swarm.NodeDescription{Hostname: "old1"}, Addr: "192.0.2.1:2377", DataAddr: netip.MustParseAddr("192.0.2.1"),
	})
	noError(t, err)
	s := store.New()
	_, err = s.Local().Propose(ctx(t), found.Batch)
	noError(t, err)
	noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
		for name, role := range map[string]swarm.NodeRole{"old2": swarm.NodeRoleManager, "old3": swarm.NodeRoleWorker} {
			addr := "192.0.2." + name[3:]
			n := newNode(name, role, Candidate{Description: swarm.NodeDescription{Hostname: name}, Addr: addr + ":2377", DataAddr: netip.MustParseAddr(addr)}, swarm.TLSInfo{})
			n.Spec.Labels, n.Status.State = map[string]string{"disk": name}, swarm.NodeStateReady
			tx.Create(n)
		}
		return tx.PutFile("certificates/shop.example.com", []byte("certificate"))
	}))
	return s, found
}

func TestRestore(t *testing.T) {
	for name, c := range map[string]struct {
		hostname, addr string
		sameKey        bool
		// down lists the nodes that the restored node replaces. label is the node label that it keeps.
		down, label string
	}{
		"another machine":               {hostname: "new", addr: "192.0.2.9"},
		"the machine, installed again":  {hostname: "old2", addr: "192.0.2.9", down: "old2", label: "old2"},
		"another machine, same address": {hostname: "new", addr: "192.0.2.3", down: "old3"},
		"the same node":                 {hostname: "old1", addr: "192.0.2.1", sameKey: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, found := backedUp(t)
			cfg := RestoreConfig{
				Store: s, Description: swarm.NodeDescription{Hostname: c.hostname}, Addr: c.addr + ":2377", DataAddr: netip.MustParseAddr(c.addr),
			}
			if c.sameKey {
				k, err := certs.Create(t.TempDir(), found.KeyPEM, found.CertPEM, found.RootPEM)
				noError(t, err)
				cfg.KeyPEM, cfg.CSRPEM, err = k.Request()
				noError(t, err)
			}
			r, err := Restore(ctx(t), cfg)
			noError(t, err)
			if (r.NodeID == found.NodeID) != c.sameKey {
				t.Errorf("it is node %s, and was %s", r.NodeID, found.NodeID)
			}
			k, err := certs.Create(t.TempDir(), r.KeyPEM, r.CertPEM, r.Cluster.RootCert)
			noError(t, err)
			if id := k.Identity(); id.Role != certs.RoleManager || id.NodeID != r.NodeID || id.ClusterID != found.ClusterID {
				t.Errorf("certificate for %+v", id)
			}
			s.View(func(v *store.View) {
				for _, n := range v.Nodes() {
					self := n.ID == r.NodeID
					if (n.Spec.Role == swarm.NodeRoleManager) != self || (n.ManagerStatus != nil) != self {
						t.Errorf("%s is a %s", n.Hostname(), n.Spec.Role)
					}
					if gone := !self && n.Hostname() == c.down; gone != (n.Status.State == swarm.NodeStateDown) {
						t.Errorf("%s is %s", n.Hostname(), n.Status.State)
					}
					if self && (n.HostnameTaken() || n.DataAddr != cfg.DataAddr || n.Spec.Labels["disk"] != c.label) {
						t.Errorf("the restored node: %q at %s, labels %v", n.Description.Hostname, n.DataAddr, n.Spec.Labels)
					}
					if store.Version(n) < 1<<50 {
						t.Errorf("%s has the old version %d", n.Hostname(), store.Version(n))
					}
				}
				if f, ok := v.File("certificates/shop.example.com"); !ok || f.Version < 1<<50 || v.FilesChanged() < f.Version {
					t.Errorf("certificate for HTTP after the restore: %+v", f)
				}
				if v.Cluster().UnlockKey == "" || v.Cluster().LastVNI < IngressVNI {
					t.Error("the cluster lost its unlock key, or its VNIs start over")
				}
			})
		})
	}
}

// A node that was removed from the cluster does not get its former ID back.
func TestRestoreForgetsProblems(t *testing.T) {
	s, _ := backedUp(t)
	noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
		tx.Create(&store.Problem{ID: "old"})
		tx.Create(&store.Channel{ID: "ops", Name: "ops", URL: "url", Failing: time.Now(), Notices: []store.Notice{{ID: "old", Owed: true}}})
		return nil
	}))
	_, err := Restore(ctx(t), RestoreConfig{Store: s, Addr: "192.0.2.9:2377", DataAddr: netip.MustParseAddr("192.0.2.9")})
	noError(t, err)
	s.View(func(v *store.View) {
		if c := v.Channel("ops"); len(v.Problems()) > 0 || len(c.Notices) > 0 || !c.Failing.IsZero() || c.URL != "url" {
			t.Errorf("%d problems and the channel %+v, want only the channel's settings", len(v.Problems()), c)
		}
	})
}

func TestRestoreOnRemovedNode(t *testing.T) {
	s, found := backedUp(t)
	noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
		tx.BlockNodes(time.Now(), time.Now().Add(time.Hour), found.NodeID)
		tx.Remove(tx.Node(found.NodeID))
		return nil
	}))
	k, err := certs.Create(t.TempDir(), found.KeyPEM, found.CertPEM, found.RootPEM)
	noError(t, err)
	key, csr, err := k.Request()
	noError(t, err)
	r, err := Restore(ctx(t), RestoreConfig{Store: s, KeyPEM: key, CSRPEM: csr, Addr: "192.0.2.1:2377", DataAddr: netip.MustParseAddr("192.0.2.1")})
	noError(t, err)
	if r.NodeID == found.NodeID {
		t.Error("the removed node is back")
	}
	if _, err := Restore(ctx(t), RestoreConfig{Store: store.New()}); err == nil || !strings.Contains(err.Error(), "no swarm") {
		t.Errorf("an empty state: %v", err)
	}
}

// A restored log starts above any index that nodes may have seen, even if the same backup is restored twice.
func TestNextIndex(t *testing.T) {
	now := time.Now()
	first := nextIndex(now, 1000)
	if second := nextIndex(now.Add(time.Minute), 1000); first <= 1000 || second < first+1e6 || second >= 1<<53 {
		t.Errorf("%d, then %d", first, second)
	}
	if late := nextIndex(time.Unix(0, 0), first); late != first+1 {
		t.Errorf("with a clock that is wrong: %d after %d", late, first)
	}
}

func TestRestoreAbandonsOperationsOnVolumes(t *testing.T) {
	s, _ := backedUp(t)
	noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
		tx.Create(&store.VolumeOp{ID: "running", Phase: store.OpHolding})
		tx.Create(&store.VolumeOp{ID: "done", Phase: store.OpDone, Kept: []store.KeptVolume{{Name: "old", Until: time.Now()}}})
		return nil
	}))
	_, err := Restore(ctx(t), RestoreConfig{Store: s, Addr: "192.0.2.9:2377", DataAddr: netip.MustParseAddr("192.0.2.9")})
	noError(t, err)
	s.View(func(v *store.View) {
		if running, done := v.VolumeOp("running"), v.VolumeOp("done"); running.Phase != store.OpFailed || !running.Cleaned || !done.Kept[0].Until.IsZero() {
			t.Errorf("want nothing left to do, got %+v and %+v", running, done)
		}
	})
}

func TestRestoreKeepsAddressesWithoutTheirMoves(t *testing.T) {
	s, _ := backedUp(t)
	a := &store.Address{}
	a.Addr, a.MoveTo = netip.MustParseAddr("192.0.2.10"), "n2"
	noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
		tx.Create(a)
		tx.Create(&store.AddressReport{NodeID: "n1"})
		return nil
	}))
	_, err := Restore(ctx(t), RestoreConfig{Store: s, Addr: "192.0.2.9:2377", DataAddr: netip.MustParseAddr("192.0.2.9")})
	noError(t, err)
	s.View(func(v *store.View) {
		if got := v.Address(a.Addr); got == nil || got.MoveTo != "" || len(v.AddressReports()) > 0 {
			t.Errorf("got %+v and %d reports, want the address without a move or reports", got, len(v.AddressReports()))
		}
	})
}

func TestRestoreForgetsConditions(t *testing.T) {
	s, _ := backedUp(t)
	noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error { tx.Create(&store.Conditions{NodeID: "old3"}); return nil }))
	_, err := Restore(ctx(t), RestoreConfig{Store: s, Addr: "192.0.2.9:2377", DataAddr: netip.MustParseAddr("192.0.2.9")})
	noError(t, err)
	s.View(func(v *store.View) {
		if got := v.AllConditions(); len(got) > 0 {
			t.Errorf("got %+v, want no conditions", got)
		}
	})
}

func TestRestoreGateway(t *testing.T) {
	for name, c := range map[string]struct {
		entry, hostname, addr string
		alone, moves          bool
	}{
		"one of two managers": {"old2", "new", "192.0.2.9", false, false},
		"the only manager":    {"old2", "new", "192.0.2.9", true, true},
		"a worker":            {"old3", "new", "192.0.2.9", true, false},
		"the same name":       {"old3", "OLD3", "192.0.2.9", false, true},
		"the same address":    {"old3", "new", "192.0.2.3", false, true},
		"a floating address":  {"192.0.2.50", "old2", "192.0.2.2", true, false},
	} {
		s, found := backedUp(t)
		noError(t, store.Transact(ctx(t), s, s.Local(), func(tx *store.Tx) error {
			second := *tx.Node("old2")
			second.ManagerStatus = &swarm.ManagerStatus{}
			tx.Update(&second)
			tx.Create(&store.Gateway{Gateway: protocol.Gateway{Entry: c.entry}})
			if c.alone {
				tx.Remove(tx.Node(found.NodeID))
			}
			return nil
		}))
		r, err := Restore(ctx(t), RestoreConfig{
			Store: s, Description: swarm.NodeDescription{Hostname: c.hostname},
			Addr: c.addr + ":2377", DataAddr: netip.MustParseAddr(c.addr),
		})
		noError(t, err)
		s.View(func(v *store.View) {
			if got, want := v.Gateway().Entry, map[bool]string{true: r.NodeID, false: c.entry}[c.moves]; got != want {
				t.Errorf("%s: the entry is %s, want %s", name, got, want)
			}
		})
	}
}
