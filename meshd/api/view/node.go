package view

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Node returns a node in Docker's format. leader is the ID of the current raft leader. The store does
// not have it, because a stored leader would be wrong just after the leader has failed.
func Node(n *store.Node, leader string) swarm.Node {
	out := n.Node
	out.Spec.Labels = wire.OrEmpty(out.Spec.Labels)
	switch why := placement.FullDisk(n); {
	case n.Status.State != swarm.NodeStateReady || n.Why() == reasons.Conflict:
	case why != "":
		out.Status.Message = why + ": the node gets no new tasks"
	case n.Unreached:
		out.Status.Message = "no path to another node yet: the node gets no tasks on overlay networks"
	case n.NAT == protocol.NATOutbound:
		out.Status.Message = fmt.Sprint("outbound-only, behind ", n.Source)
	}
	if n.ManagerStatus != nil {
		m := *n.ManagerStatus
		m.Leader = n.ID == leader
		out.ManagerStatus = &m
	}
	return out
}
