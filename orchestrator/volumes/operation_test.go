package volumes

import (
	"errors"
	"slices"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// storeWith returns a store with the nodes a, b and c, and copies of the volume "data".
func storeWith(t *testing.T, copies ...store.Volume) (*store.Store, *storetest.Proposer) {
	s, p := storetest.New()
	storetest.Do(t, s, p, func(tx *store.Tx) { tx.Create(&store.Cluster{Level: store.Capability}) })
	storetest.Do(t, s, p, func(tx *store.Tx) {
		for _, id := range []string{"a", "b", "c"} {
			n := &store.Node{}
			n.ID, n.Description.Hostname = id, id
			n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, store.Plugin(capability.VolumeOps))
			tx.Create(n)
		}
		for _, c := range copies {
			c.Name = "data"
			tx.Create(&c)
		}
	})
	return s, p
}

func moveOf(from, to string) *store.VolumeOp {
	return &store.VolumeOp{ID: store.NewID(), Action: store.MoveVolumes, Volumes: []string{"data"}, From: from, To: to, Phase: store.OpCopying}
}

func TestResolve(t *testing.T) {
	db := []string{"db"}
	for _, tc := range []struct {
		copies     []store.Volume
		node, want string
	}{
		{[]store.Volume{{NodeID: "a"}, {NodeID: "gone", Services: db}}, "", "gone"},
		{[]store.Volume{{NodeID: "a", Stale: true}, {NodeID: "b"}, {NodeID: "c", Released: true}}, "", "b"},
		{[]store.Volume{{NodeID: "a"}, {NodeID: "b"}}, "", ""},
		{[]store.Volume{{NodeID: "a", Stale: true}}, "", ""},
		{[]store.Volume{{NodeID: "a", Stale: true}, {NodeID: "b", Services: db}}, "a", "a"},
	} {
		s, _ := storeWith(t, tc.copies...)
		s.View(func(v *store.View) {
			if c, err := Resolve(v, "data", tc.node); (err != nil) != (tc.want == "") || err == nil && c.NodeID != tc.want {
				t.Errorf("%+v: got %+v, %v", tc, c, err)
			}
		})
	}
}

func TestMoveSparesTheDataOfAnotherService(t *testing.T) {
	s, _ := storeWith(t, store.Volume{NodeID: "a", Services: []string{"primary"}}, store.Volume{NodeID: "b", Services: []string{"replica"}})
	s.View(func(v *store.View) {
		if taken, free := CheckTarget(v, moveOf("a", "b")), CheckTarget(v, moveOf("a", "c")); !errdefs.IsConflict(taken) || free != nil {
			t.Errorf("got %v and %v, want a conflict only for the first", taken, free)
		}
	})
}

func TestOneOperationOnACopy(t *testing.T) {
	s, p := storeWith(t, store.Volume{NodeID: "a"})
	create := func(to string) func(*store.Tx) error {
		return func(tx *store.Tx) error { return Create(tx, moveOf("a", to)) }
	}
	behind := s.Draft() // another manager, which has not seen the first operation yet
	if err := store.Transact(t.Context(), s, p, create("b")); err != nil {
		t.Fatal(err)
	}
	if err := store.TransactOnce(t.Context(), behind, p, create("c")); !errors.Is(err, store.ErrSequence) {
		t.Errorf("at the same time: got %v, want %v", err, store.ErrSequence)
	}
	if err := store.Transact(t.Context(), s, p, create("c")); !errdefs.IsConflict(err) {
		t.Errorf("afterwards: got %v, want a conflict", err)
	}
}

func TestStaleCopyGetsNoOwner(t *testing.T) {
	s, p := storeWith(t, store.Volume{NodeID: "a", Stale: true}, store.Volume{NodeID: "gone", Hostname: "a", Services: []string{"db"}})
	storetest.Do(t, s, p, func(tx *store.Tx) { forgetRemoved(tx, map[string]bool{"gone": true}) })
	storetest.Do(t, s, p, func(tx *store.Tx) {
		r := newRecorder(tx)
		r.own("db", []string{"data"}, "a", nil)
		r.commit()
	})
	s.View(func(v *store.View) {
		if c := v.Volume("data", "gone"); c == nil || !slices.Equal(c.Services, []string{"db"}) || len(v.Volume("data", "a").Services) > 0 {
			t.Errorf("the owner has changed: %+v", v.Volume("data", "a"))
		}
	})
}
