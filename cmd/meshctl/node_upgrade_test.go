package main

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestUpgradeOrder(t *testing.T) {
	node := func(name string, manager *swarm.ManagerStatus) swarm.Node {
		return swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name}, ManagerStatus: manager}
	}
	nodes := []swarm.Node{
		node("worker2", nil), node("a", &swarm.ManagerStatus{Leader: true}), node("worker1", nil), node("c", &swarm.ManagerStatus{}), node("b", &swarm.ManagerStatus{}),
	}
	sortForUpgrade(nodes)
	var got string
	for _, n := range nodes {
		got += n.ID + " "
	}
	if want := "b c a worker1 worker2 "; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
