package view

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Node returns a node in Docker's format. leader is the ID of the current raft leader. The store does
// not have it, because a stored leader would be wrong just after the leader has failed.
func Node(n *store.Node, leader string) swarm.Node {
	out := n.Node
	out.Spec.Labels = wire.OrEmpty(out.Spec.Labels)
	if why := placement.FullDisk(n); why != "" && n.Status.State == swarm.NodeStateReady && n.Why() != reasons.Conflict {
		out.Status.Message = why + ": the node gets no new tasks"
	}
	if n.ManagerStatus != nil {
		m := *n.ManagerStatus
		m.Leader = n.ID == leader
		out.ManagerStatus = &m
	}
	return out
}
