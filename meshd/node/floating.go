package node

import "github.com/meshd/meshd/meshd/addresses"

func (n *Node) openFloating() {
	n.Floating = addresses.New(addresses.Config{
		Machine: n.cfg.Floating, NodeID: n.record.NodeID, Peers: n.Liveness.Peers(), Connected: n.connected, Logger: n.log,
	})
	n.Liveness.Learn(n.Floating.Gossip())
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
