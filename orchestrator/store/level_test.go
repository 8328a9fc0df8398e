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
	"github.com/meshd/meshd/orchestrator/protocol/feature"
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

// prepare returns the batch of a transaction without proposing it.
func (c testCluster) prepare(fn func(*Tx)) (b Batch) {
	c.store.View(func(v *View) {
		tx := &Tx{View: v}
		fn(tx)
		b.Changes = tx.changes
	})
	return b
}

func (c testCluster) level() (l Level) {
	c.store.View(func(v *View) { l = v.Level() })
	return l
}

func newManager(name string) *Node {
	n := &Node{}
	n.ID, n.Spec.Role, n.Status.State = name+"id", swarm.NodeRoleManager, swarm.NodeStateReady
	n.Description = WithVersion(swarm.NodeDescription{Hostname: name}, "1.2.3")
	return n
}

func asOld(n *Node) *Node    { n.Description.Engine.Labels = nil; return n }
func asWorker(n *Node) *Node { n.Spec.Role = swarm.NodeRoleWorker; return n }

func TestLevelRisesWhenAllManagersSupportIt(t *testing.T) {
	held := &Cluster{}
	held.Spec.Labels = map[string]string{label.HoldLevel: "administrator"}
	down, demoted := newManager("b"), asWorker(asOld(newManager("b")))
	down.Status.State, demoted.ManagerStatus = swarm.NodeStateDown, &swarm.ManagerStatus{}
	for name, c := range map[string]struct {
		objects []Object
		members []string
		// waits is the end of the refusal, or "" if the level rises.
		waits string
	}{
		"new managers":       {objects: []Object{&Cluster{}, newManager("b")}, members: []string{"aid", "bid"}},
		"old worker":         {objects: []Object{&Cluster{}, asWorker(asOld(newManager("b")))}},
		"old managers":       {objects: []Object{&Cluster{}, asOld(newManager("c")), asOld(newManager("b"))}, waits: ": upgrade meshd on b, c"},
		"demoted manager":    {objects: []Object{&Cluster{}, demoted}, waits: ": upgrade meshd on b"},
		"manager is down":    {objects: []Object{&Cluster{}, down}, waits: ": bring back or demote b"},
		"held":               {objects: []Object{held}, waits: `"meshctl swarm level --release"`},
		"member has no node": {objects: []Object{&Cluster{}}, members: []string{"aid", "gone"}, waits: "try again"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newTestCluster(t, append(c.objects, newManager("a"))...)
			cluster.do(func(tx *Tx) { tx.RaiseLevel(c.members) })
			err := cluster.try(func(tx *Tx) error { return tx.Require("the feature", Need{Level: LevelKinds}) })
			if c.waits == "" && (err != nil || cluster.level() != LevelKinds) {
				t.Errorf("level %d, %v; want %d", cluster.level(), err, LevelKinds)
			}
			if c.waits != "" && (!errdefs.IsFailedPrecondition(err) || !strings.HasSuffix(err.Error(), c.waits)) {
				t.Errorf("got %v, want a refusal that ends with %s", err, c.waits)
			}
		})
	}
}

func TestRequireNamesOldNodes(t *testing.T) {
	c := newTestCluster(t, &Cluster{Level: LevelKinds}, newManager("a"))
	require := func(tx *Tx) error { return tx.Require("the feature", Need{Nodes: feature.Leases}) }
	if err := c.try(require); err != nil {
		t.Fatal(err)
	}
	for i := range maxNames + 2 {
		c.do(func(tx *Tx) { tx.Create(asWorker(asOld(newManager(fmt.Sprintf("w%02d", i))))) })
	}
	want := "the feature needs a newer meshd on all nodes: upgrade w00, w01, w02, w03, w04, w05, w06, w07, w08, w09 and 2 more"
	if err := c.try(require); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// Whichever of two concurrent transactions commits second must fail, or an old manager would halt.
func TestRaiseConflictsWithOldManagers(t *testing.T) {
	promote := func(tx *Tx) error {
		next := *tx.Node("wid")
		next.Spec.Role = swarm.NodeRoleManager
		tx.Update(&next)
		return tx.AdmitManager(&next)
	}
	for name, other := range map[string]func(*Tx){
		"promotion": func(tx *Tx) { _ = promote(tx) },
		"downgrade": func(tx *Tx) { next := *tx.Node("aid"); tx.Update(asOld(&next)) },
	} {
		for first := range 2 {
			c := newTestCluster(t, &Cluster{}, newManager("a"), asWorker(asOld(newManager("w"))))
			batches := []Batch{c.prepare(func(tx *Tx) { tx.RaiseLevel(nil) }), c.prepare(other)}
			if _, err := c.Propose(t.Context(), batches[first]); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Propose(t.Context(), batches[1-first]); !errors.Is(err, ErrSequence) {
				t.Errorf("%s, batch %d first: got %v, want a conflict", name, first, err)
			}
			if err := c.try(promote); first == 0 && !errdefs.IsFailedPrecondition(err) {
				t.Errorf("promotion of an old node after the raise: got %v, want a refusal", err)
			}
		}
	}
}

func TestKindsAboveTheLevelAreNotProposed(t *testing.T) {
	c := newTestCluster(t, &Cluster{}, asOld(newManager("a")))
	err := c.try(func(tx *Tx) error { tx.Create(&block{NodeID: "n"}); return nil })
	if err == nil || !strings.HasSuffix(err.Error(), "upgrade meshd on a") || len(c.entries) != 1 {
		t.Errorf("got %v and %d entries, want a refusal and 1", err, len(c.entries))
	}
}

func TestStateOfHigherLevelIsRefused(t *testing.T) {
	for _, level := range []Level{LevelFirst, Capability, Capability + 1} {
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
		if marked := bytes.Contains(entry, []byte("upgrade meshd")); marked != (level > LevelFirst) {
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
