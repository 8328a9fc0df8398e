package nodes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/meshd/api/member/membertest"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestNodes(t *testing.T) {
	r := apitest.New(t)
	nodes := apitest.Decode[[]swarm.Node](r.Do("GET", "/nodes", nil).Want(200, ""))
	if len(nodes) != 2 || nodes[0].ManagerStatus == nil || !nodes[0].ManagerStatus.Leader || nodes[1].ManagerStatus != nil {
		t.Fatalf("nodes: %+v", nodes)
	}
	r.Do("GET", "/nodes?filters=%7B%22role%22%3A%5B%22x%22%5D%7D", nil).Want(400, "role")
	r.Do("GET", "/nodes?filters=%7B%22role%22%3A%5B%22worker%22%5D%7D", nil).Want(200, "node2")
	n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2", nil).Want(200, "node2id"))
	r.Do("GET", "/nodes/nope", nil).Want(404, "node nope not found")
	update := func(id string, version uint64, body string) apitest.Response {
		return r.Do("POST", fmt.Sprintf("/nodes/%s/update?version=%d", id, version), body)
	}
	update("node2id", n.Version.Index, `{"Role":"boss","Availability":"active"}`).Want(400, "Role")
	update("node2id", n.Version.Index, `{"Role":"worker","Availability":"active","Labels":{"mesh.weight":"257"}}`).Want(400, "mesh.weight=257: must be a number from 0 to 256")
	update("node2id", n.Version.Index, `{"Role":"worker","Availability":"active","Labels":{"mesh.max-attachments":"many"}}`).Want(400, "mesh.max-attachments=many: must be a number")
	update("node2id", 9999, `{"Role":"worker","Availability":"active"}`).Want(500, "out of sequence")
	update("node1id", nodes[0].Version.Index, `{"Role":"worker","Availability":"active"}`).Want(400, "attempting to demote the last manager of the swarm")
	update("node2id", n.Version.Index, `{"Role":"worker","Availability":"drain","Labels":{"a":"b"}}`).Want(200, "")
	n = apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2id", nil))
	if n.Spec.Availability != "drain" || n.Spec.Labels["a"] != "b" {
		t.Errorf("updated: %+v", n.Spec)
	}
	r.Do("DELETE", "/nodes/node1?force=1", nil).Want(400, "is a cluster manager")
	r.Do("DELETE", "/nodes/node2", nil).Want(400, "is not down and can't be removed")
	r.Do("DELETE", "/nodes/node2?force=1", nil).Want(200, "")
	r.Control.Store().View(func(v *store.View) {
		if v.Node("node2id") != nil || !v.Blocked("node2id") {
			t.Error("the removed node is not blocked")
		}
	})
	r.Create(membertest.SwarmNode("x1", "twin", swarm.NodeRoleWorker, swarm.NodeStateDown), membertest.SwarmNode("x2", "twin", swarm.NodeRoleWorker, swarm.NodeStateDown))
	r.Do("GET", "/nodes/twin", nil).Want(400, "node twin is ambiguous (2 matches found)")
	r.Do("DELETE", "/nodes/x1", nil).Want(200, "")
}

func TestChangesWaitForDemotion(t *testing.T) {
	for _, c := range []struct{ method, path, body string }{
		{"DELETE", "/nodes/second?force=1&", ""},
		{"POST", "/nodes/second/update?", `{"Role":"manager","Availability":"active"}`},
	} {
		t.Run(c.method, func(t *testing.T) {
			r := apitest.New(t)
			m := membertest.SwarmNode("m2", "second", swarm.NodeRoleWorker, swarm.NodeStateReady) // demoted, but still in raft
			m.ManagerStatus = &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable}
			r.Create(m)
			version := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/second", nil)).Version.Index
			done := make(chan apitest.Response, 1)
			go func() { done <- r.Do(c.method, fmt.Sprint(c.path, "version=", version), c.body) }()
			select {
			case a := <-done:
				t.Fatalf("got a response while the node is still in raft: %+v", a)
			case <-time.After(100 * time.Millisecond):
			}
			r.Change(func(tx *store.Tx) error {
				n := *tx.Node("m2")
				n.ManagerStatus = nil
				tx.Update(&n)
				return nil
			})
			(<-done).Want(200, "")
		})
	}
}

func TestDemotionKeepsQuorum(t *testing.T) {
	r := apitest.New(t)
	r.Create(membertest.SwarmNode("m2", "second", swarm.NodeRoleManager, swarm.NodeStateReady), membertest.SwarmNode("m3", "third", swarm.NodeRoleManager, swarm.NodeStateDown))
	demote := func(id string) apitest.Response {
		n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/"+id, nil))
		return r.Do("POST", fmt.Sprintf("/nodes/%s/update?version=%d", id, n.Version.Index), `{"Role":"worker","Availability":"active"}`)
	}
	r.Control.Silent = []string{"m3"}
	demote("second").Want(400, "this would result in a loss of quorum: 1 of the 2 other managers do not respond: third (m3)")
	if n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/m2", nil)); n.Spec.Role != swarm.NodeRoleManager {
		t.Errorf("the rejected update has changed the node: %+v", n.Spec)
	}
	r.Control.Silent = nil
	demote("third").Want(200, "")
}
