package agent

import (
	"bytes"
	"errors"
	"runtime"
	"sync"
	"testing"

	"github.com/meshd/meshd/orchestrator/protocol"
)

// Gossip keys must be passed on to the data plane, and remain if a message does not contain
// any.
func TestGossipKeys(t *testing.T) {
	c := newClusterView(nil, 0)
	if d, err := c.apply(protocol.Message{GossipKeys: [][]byte{{1}, {2}}}); err != nil || !d.View {
		t.Error("new keys are not passed on to the data plane")
	}
	mustApply(t, c, protocol.Message{Nodes: []protocol.Node{{ID: "a"}}})
	keys := c.view().GossipKeys
	if len(keys) != 2 || !bytes.Equal(keys[0], []byte{1}) {
		t.Errorf("keys %v", keys)
	}
	mustApply(t, c, protocol.Message{GossipKeys: [][]byte{{2}}})
	if keys = c.view().GossipKeys; len(keys) != 1 || !bytes.Equal(keys[0], []byte{2}) {
		t.Errorf("keys %v after the rotation", keys)
	}
}

func mustApply(t *testing.T, c *clusterView, m protocol.Message) {
	t.Helper()
	if _, err := c.apply(m); err != nil {
		t.Fatal(err)
	}
}

// A message that does not follow the last one must change nothing, even if parts of it could be
// applied. The full message of the next session restores the state and removes other networks.
func TestMissedChange(t *testing.T) {
	change := func(id string, from, to uint64, tasks ...string) protocol.NetworkChange {
		c := protocol.NetworkChange{Network: protocol.Network{ID: id, Revision: to}, From: from}
		for _, task := range tasks {
			c.Endpoints = append(c.Endpoints, protocol.Endpoint{TaskID: task})
		}
		return c
	}
	c := newClusterView(nil, 0)
	mustApply(t, c, protocol.Message{Networks: []protocol.NetworkChange{change("a", 0, 3, "t1"), change("b", 0, 3)}})
	mustApply(t, c, protocol.Message{Networks: []protocol.NetworkChange{change("a", 3, 5, "t2")}})
	_, err := c.apply(protocol.Message{
		Nodes: []protocol.Node{{ID: "x"}}, Networks: []protocol.NetworkChange{change("a", 5, 6), change("b", 4, 6)},
	})
	if v := c.view(); !errors.Is(err, errMissed) || len(v.Nodes) != 0 || v.Networks[0].Revision != 5 || len(v.Networks[0].Endpoints) != 2 {
		t.Fatalf("%v; view %+v", err, v)
	}
	mustApply(t, c, protocol.Message{
		Tasks: &protocol.Tasks{Full: true}, Networks: []protocol.NetworkChange{change("b", 0, 9)},
	})
	if v := c.view(); len(v.Networks) != 1 || v.Networks[0].Revision != 9 {
		t.Errorf("view %+v", v)
	}
}

// A new session keeps the node list only if the manager sets NodesKept. A list without a digest discards the previous digest.
func TestNodesOutliveSessions(t *testing.T) {
	c := newClusterView(nil, 0)
	full := &protocol.Tasks{Full: true}
	for i, step := range []struct {
		message protocol.Message
		nodes   int
		digest  string
	}{
		{protocol.Message{Tasks: full, Nodes: []protocol.Node{{ID: "a"}, {ID: "b"}}, NodesDigest: "ab"}, 2, "ab"},
		{protocol.Message{Tasks: full, NodesKept: true}, 2, "ab"},
		{protocol.Message{Tasks: full, NodesKept: true, Nodes: []protocol.Node{{ID: "c"}}, NodesDigest: "abc"}, 3, "abc"},
		{protocol.Message{NodesGone: []string{"a"}, NodesDigest: "bc"}, 2, "bc"},
		{protocol.Message{Tasks: full, Nodes: []protocol.Node{{ID: "d"}}}, 1, ""},
	} {
		mustApply(t, c, step.message)
		if nodes := c.view().Nodes; len(nodes) != step.nodes || c.knownNodes() != step.digest {
			t.Fatalf("step %d: nodes %v with digest %q, want %d with %q", i, nodes, c.knownNodes(), step.nodes, step.digest)
		}
	}
}

// orderedPlane fails the test if a view has an older gossip key than the one before it.
type orderedPlane struct {
	Dataplane

	t    *testing.T
	mu   sync.Mutex
	last byte
}

func (p *orderedPlane) Update(v View) {
	runtime.Gosched()
	p.mu.Lock()
	defer p.mu.Unlock()
	if v.GossipKeys[0][0] < p.last {
		p.t.Errorf("view %d arrived after view %d", v.GossipKeys[0][0], p.last)
	}
	p.last = v.GossipKeys[0][0]
}

// The session and the workers of tasks that exit pass on views at the same time.
func TestViewsArriveInOrder(t *testing.T) {
	a := New(Config{Dataplane: &orderedPlane{t: t}})
	var workers sync.WaitGroup
	defer workers.Wait()
	for i := range byte(255) {
		mustApply(t, a.cluster, protocol.Message{GossipKeys: [][]byte{{i}}})
		for range 10 {
			workers.Go(a.updateView)
		}
		a.updateView()
	}
}
