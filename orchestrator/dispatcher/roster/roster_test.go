package roster

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/changelog"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func TestResumedSessionGetsOnlyChangedNodes(t *testing.T) {
	s, prop := storetest.New()
	failed, other := New(), New()
	storetest.Do(t, s, prop, func(tx *store.Tx) {
		for i := range 100 {
			tx.Create(&store.Node{Node: swarm.Node{ID: fmt.Sprint("n", i)}})
		}
	})
	first := func(r *Roster, digest string) (m *changelog.Delta[protocol.Message]) {
		r.Invalidate(nil, true)
		s.View(func(v *store.View) { m = r.First(v, digest) })
		return m
	}
	digest := first(failed, "").Value.NodesDigest
	first(other, "")
	rename := func(name string) {
		storetest.Do(t, s, prop, func(tx *store.Tx) {
			n := *tx.Node("n7")
			n.Description.Hostname = name
			tx.Update(&n)
		})
	}
	rename("new")
	if m := first(other, digest).Value; !m.NodesKept || len(m.Nodes) != 1 || m.Nodes[0].Hostname != "new" {
		t.Errorf("kept: %t, with %d nodes; want only the renamed one", m.NodesKept, len(m.Nodes))
	}
	for i := range keptDigests {
		rename(fmt.Sprint("name", i))
		first(other, "")
	}
	if m := first(other, digest).Value; m.NodesKept || len(m.Nodes) != 100 || len(other.digests.recent) != keptDigests {
		t.Errorf("with an old digest kept: %t, with %d nodes; %d digests are stored", m.NodesKept, len(m.Nodes), len(other.digests.recent))
	}
}

func TestGossipKeyInUseComesFirst(t *testing.T) {
	fresh := store.GossipKey{Key: []byte("fresh")}
	old := store.GossipKey{Key: []byte("old"), InUse: true}
	used := store.GossipKey{Key: []byte("fresh"), InUse: true}
	for _, tc := range []struct {
		keys []store.GossipKey
		want string
	}{
		{nil, ""},
		{[]store.GossipKey{old}, "old"},
		{[]store.GossipKey{fresh, old}, "old fresh"},
		{[]store.GossipKey{used, old}, "fresh old"},
		{[]store.GossipKey{used}, "fresh"},
		{[]store.GossipKey{fresh}, "fresh"},
	} {
		got := ""
		for _, k := range gossipKeys(&store.Cluster{GossipKeys: tc.keys}) {
			if got != "" {
				got += " "
			}
			got += string(k)
		}
		if got != tc.want {
			t.Errorf("%+v: %q, want %q", tc.keys, got, tc.want)
		}
	}
	if gossipKeys(nil) != nil {
		t.Error("there are keys without a cluster object")
	}
}

func TestLogForgetsRemovedNodes(t *testing.T) {
	s, prop := storetest.New()
	r := New()
	change := func(fn func(*store.Tx)) {
		storetest.Do(t, s, prop, fn)
		r.Invalidate(nil, true)
		s.View(r.refresh)
	}
	for i := range 3 * changelog.MinChanges {
		id := fmt.Sprint("n", i)
		change(func(tx *store.Tx) { tx.Create(&store.Node{Node: swarm.Node{ID: id}}) })
		change(func(tx *store.Tx) { tx.Remove(tx.Node(id)) })
	}
	if n := len(r.changed.Since(0)); n > 2*changelog.MinChanges {
		t.Errorf("the log has %d entries without any node", n)
	}
}
