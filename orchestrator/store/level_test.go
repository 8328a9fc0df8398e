package store

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// testCluster is a store whose batches pass through the encoding of the log.
type testCluster struct {
	*loggedProposer
	t *testing.T
}

func newTestCluster(t *testing.T, objects ...Object) testCluster {
	c := testCluster{&loggedProposer{store: New()}, t}
	c.do(func(tx *Tx) {
		for _, o := range objects {
			tx.Create(o)
		}
	})
	return c
}

func (c testCluster) try(fn func(*Tx) error) error { return Transact(c.t.Context(), c.store, c, fn) }

func (c testCluster) do(fn func(*Tx)) {
	c.t.Helper()
	if err := c.try(func(tx *Tx) error { fn(tx); return nil }); err != nil {
		c.t.Fatal(err)
	}
}

func newManager(name string) *Node {
	n := &Node{}
	n.ID, n.Spec.Role, n.Status.State = name+"id", swarm.NodeRoleManager, swarm.NodeStateReady
	n.Description = WithVersion(swarm.NodeDescription{Hostname: name}, "1.2.3")
	return n
}

func asOld(n *Node) *Node    { n.Description.Engine.Labels = nil; return n }
func asWorker(n *Node) *Node { n.Spec.Role = swarm.NodeRoleWorker; return n }

func withVersion(n *Node, capability Level, version string) *Node {
	n.Description.Engine.Labels = map[string]string{label.Capability: fmt.Sprint(capability), label.Version: version}
	return n
}

func previous(n *Node) *Node { return withVersion(n, Floor, PreviousRelease+".0~dev") }

func TestLevelRisesWhenAllManagersSupportIt(t *testing.T) {
	free, held := Cluster{Level: Floor}, Cluster{Level: Floor}
	held.Spec.Labels = map[string]string{label.HoldLevel: "administrator"}
	down, demoted := newManager("b"), asWorker(previous(newManager("b")))
	down.Status.State, demoted.ManagerStatus = swarm.NodeStateDown, &swarm.ManagerStatus{}
	for name, c := range map[string]struct {
		cluster  Cluster
		other    *Node
		member   string
		rises    bool
		obstacle string
	}{
		"new managers":       {free, newManager("b"), "bid", true, ""},
		"old worker":         {free, asWorker(previous(newManager("b"))), "aid", true, ""},
		"old manager":        {free, previous(newManager("b")), "bid", false, "upgrade meshd on b"},
		"demoted manager":    {free, demoted, "bid", false, "upgrade meshd on b"},
		"manager is down":    {free, down, "bid", false, "bring back or demote b"},
		"held":               {held, newManager("b"), "bid", false, `release the held level with "meshctl swarm level --release"`},
		"member has no node": {free, newManager("b"), "gone", false, ""},
	} {
		newTestCluster(t, &c.cluster, newManager("a"), c.other).store.View(func(v *View) {
			rises, obstacle := v.CanRise([]string{"aid", c.member}), v.LevelBlocker(Capability)
			if rises != c.rises || obstacle != c.obstacle {
				t.Errorf("%s: rises %v, obstacle %q; want %v and %q", name, rises, obstacle, c.rises, c.obstacle)
			}
		})
	}
}

func TestNodesBeforeThePreviousReleaseAreTooOld(t *testing.T) {
	for _, c := range []struct {
		node *Node
		want bool
	}{
		{asOld(newManager("0.2")), true},
		{withVersion(newManager("0.4"), 3, "0.0.0~20261201000000.f13c2b280000"), true},
		{withVersion(newManager("0.6"), 4, "0.0.0~20261230000000.8e442f270000"), true},
		{withVersion(newManager("0.6 without a repository"), 4, "0.1.0~dev"), true},
		{withVersion(newManager("0.7"), 4, "0.7.0~~20270104000000.6ced62d00000"), true},
		{withVersion(newManager("0.8"), 5, "0.8.0~~20270110000000.a2d5a0270000"), false},
		{withVersion(newManager("0.8 with a tag"), 5, "0.8.1"), false},
		{newManager("this"), false},
		{withVersion(newManager("next"), Capability+1, "0.10.0"), false},
	} {
		if err := c.node.CheckVersion(); errdefs.IsFailedPrecondition(err) != c.want {
			t.Errorf("%s: got %v, want a refusal: %v", c.node.Hostname(), err, c.want)
		}
	}
}

func TestStateOfHigherLevelIsRefused(t *testing.T) {
	for _, level := range []Level{Oldest, Capability, Capability + 1} {
		s, c := New(), &Cluster{Level: level}
		b := Batch{Changes: []Change{{Action: Create, Kind: KindCluster, Key: ClusterID, Object: c}}}
		var snapshot bytes.Buffer
		entry, err := b.Encode()
		if err := errors.Join(err, s.Apply(1, b), s.Snapshot()(&snapshot)); err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf(`{"Format":%d,`, level); !strings.HasPrefix(snapshot.String(), want) {
			t.Errorf("level %d: the snapshot begins with %.20s, want %s", level, &snapshot, want)
		}
		if marked := bytes.Contains(entry, []byte("upgrade meshd")); marked != (level > Oldest) {
			t.Errorf("level %d: the entry halts earlier versions: %v", level, marked)
		}
		_, err = DecodeBatch(entry)
		for _, err := range []error{err, New().Restore(&snapshot)} {
			if refused := err != nil && strings.HasSuffix(err.Error(), "upgrade meshd"); refused != (level > Capability) {
				t.Errorf("level %d: %v", level, err)
			}
		}
	}
}

// A row in the table of kinds is all that snapshots, copies and Advance need.
func TestAllKindsSurviveSnapshotsAndCopies(t *testing.T) {
	rng := newRand(t)
	c := newTestCluster(t, &Cluster{Level: Capability})
	for _, k := range kinds()[1:] {
		c.do(func(tx *Tx) { tx.Create(filled(t, rng, k)) })
	}
	restored, _ := copyOf(t, c.store)
	restored.Advance(1000)
	objects := restored.view.copy().objects()
	if len(objects) != len(kinds()) {
		t.Fatalf("%d objects of %d kinds", len(objects), len(kinds()))
	}
	for i, o := range objects {
		if o.Kind() != kinds()[i] || Version(o) != 1000 {
			t.Errorf("a %s with version %d, want a %s with 1000", o.Kind(), Version(o), kinds()[i])
		}
	}
}
