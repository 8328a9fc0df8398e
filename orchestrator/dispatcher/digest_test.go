package dispatcher

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// movingNode applies the nodes in messages as an agent does.
type movingNode struct {
	nodes  map[string]protocol.Node
	digest string
}

func (n *movingNode) apply(m *protocol.Message) {
	if len(m.Nodes)+len(m.NodesGone) == 0 {
		return
	}
	if m.Tasks != nil && m.Tasks.Full && !m.NodesKept {
		n.nodes = map[string]protocol.Node{}
	}
	n.digest = m.NodesDigest
	for _, other := range m.Nodes {
		n.nodes[other.ID] = other
	}
	for _, id := range m.NodesGone {
		delete(n.nodes, id)
	}
}

// A node moves between managers that have read the store at different times. Its node list must always equal that of a new node.
func TestSessionsResumeOnOtherManagers(t *testing.T) {
	if testing.Short() {
		t.Skip("slow, and starts no goroutines")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	s, prop := storetest.New()
	managers := []*cache{newCache(time.Now), newCache(time.Now), newCache(time.Now)}
	w := s.Watch(nil)
	defer w.Close()
	storetest.Do(t, s, prop, func(tx *store.Tx) {
		tx.Create(&store.Node{Node: swarm.Node{ID: "m", ManagerStatus: &swarm.ManagerStatus{Addr: "m:2377"}}})
	})
	var node movingNode
	var current *session
	var at *cache
	kept := map[bool]int{}
	for step := range 1000 {
		for range rng.IntN(3) {
			storetest.Do(t, s, prop, func(tx *store.Tx) { changeNode(tx, rng) })
		}
		for len(w.C) > 0 {
			commit := *<-w.C
			for _, c := range managers {
				c.apply(commit, newChangeSet())
			}
		}
		s.View(func(v *store.View) {
			managers[rng.IntN(len(managers))].rosterSince(v, 0) // for a session of another node
			moves := current == nil || rng.IntN(2) == 0
			if moves {
				at, current = managers[rng.IntN(len(managers))], newSession("m", v.Index(), nil)
				current.nodesDigest = node.digest
			}
			if m := current.next(v, at); m != nil {
				checkEncoding(t, current, m)
				node.apply(m)
				if moves {
					kept[m.NodesKept]++
				}
				if moves && len(m.Managers) == 0 {
					t.Fatalf("step %d: the first message has no managers", step)
				}
			}
			var fresh movingNode
			fresh.apply(newSession("m", v.Index(), nil).next(v, newCache(time.Now)))
			if !reflect.DeepEqual(node, fresh) {
				t.Fatalf("step %d: the node has %v, want %v", step, node, fresh)
			}
		})
	}
	if kept[true] < 50 || kept[false] < 50 {
		t.Errorf("%d sessions resumed and %d did not, want many of both", kept[true], kept[false])
	}
}
