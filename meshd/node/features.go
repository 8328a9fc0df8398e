package node

import "github.com/meshd/meshd/meshd/feature"

func (n *Node) openFeatures() {
	host := feature.Node{ID: n.record.NodeID, Bulk: n.Bulk, Liveness: n.Liveness, Connected: n.connected, Log: n.log}
	if n.Manager != nil {
		host.Manager = n.Manager
	}
	n.Features = n.cfg.Features.OpenNode(host)
}

// connected reports whether the node has a session. A manager has one with itself even if it is cut off, so it must also know a leader.
func (n *Node) connected() bool {
	if n.Manager != nil {
		if leader, _ := n.Manager.Leader(); leader == "" {
			return false
		}
	}
	return n.Agent.Connected()
}
