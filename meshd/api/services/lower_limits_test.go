package services_test

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/apitest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// TestLowerLimits checks that users cannot lower a limit below the current use.
func TestLowerLimits(t *testing.T) {
	r := apitest.New(t)
	r.Do("POST", "/services/create", webWith(`{"Replicated":{"Replicas":100}}`)).Want(201, "")
	for i := range 3 {
		task := &store.Task{}
		task.ID, task.NodeID = fmt.Sprint("a", i), "node2id"
		task.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{ContainerID: task.ID}
		r.Create(task)
	}
	set := func(labels map[string]string) apitest.Response {
		s := apitest.Decode[swarm.Swarm](r.Do("GET", "/swarm", nil))
		s.Spec.Labels = labels
		return r.Do("POST", fmt.Sprintf("/swarm/update?version=%d", s.Version.Index), s.Spec)
	}
	setNode := func(labels map[string]string) apitest.Response {
		n := apitest.Decode[swarm.Node](r.Do("GET", "/nodes/node2id", nil))
		n.Spec.Labels = labels
		return r.Do("POST", fmt.Sprintf("/nodes/node2id/update?version=%d", n.Version.Index), n.Spec)
	}
	set(map[string]string{label.MaxTasks: "99"}).Want(400, "the services of the swarm request 100 tasks")
	set(map[string]string{label.MaxTasks: "100"}).Want(200, "")
	set(map[string]string{label.MaxNodes: "1"}).Want(400, "the swarm has 2 nodes")
	set(map[string]string{label.MaxNodes: "2"}).Want(200, "")
	setNode(map[string]string{label.MaxAttachments: "2"}).Want(400, "the node has 3 containers on networks of the swarm")
	setNode(map[string]string{label.MaxAttachments: "3"}).Want(200, "")

	// Lower limits that an earlier version accepted can stay or be raised.
	r.Change(func(tx *store.Tx) error {
		c, n := *tx.Cluster(), *tx.Node("node2id")
		c.Spec.Labels = map[string]string{label.MaxTasks: "10", label.MaxNodes: "1"}
		n.Spec.Labels = map[string]string{label.MaxAttachments: "1"}
		tx.Update(&c)
		tx.Update(&n)
		return nil
	})
	set(map[string]string{label.MaxTasks: "10", label.MaxNodes: "1", "other": "label"}).Want(200, "")
	set(map[string]string{label.MaxTasks: "20", label.MaxNodes: "1"}).Want(200, "")
	set(map[string]string{label.MaxTasks: "19", label.MaxNodes: "1"}).Want(400, "100 tasks")
	setNode(map[string]string{label.MaxAttachments: "1", "other": "label"}).Want(200, "")
	setNode(map[string]string{label.MaxAttachments: "0"}).Want(400, "3 containers")
}
