package node

import (
	"net/netip"

	"github.com/meshd/meshd/meshd/floating"
	"github.com/meshd/meshd/meshd/floating/handover"
)

func (n *Node) openFloating() {
	n.carrier = handover.New(handover.Config{
		Self: n.record.NodeID, Nodes: n.Bulk, Balancer: n.cfg.Floating.Balancer, File: n.cfg.Floating.MovesFile, Logger: n.log,
		Locate: func(addr netip.Addr) handover.Place {
			a, holder, device := n.Floating.Locate(addr)
			return handover.Place{Holder: holder, Candidates: a.Candidates, Device: device, Hook: a.Hook != "", HookTime: a.HookTime()}
		},
		Follows: n.cfg.Floating.Follows,
		Reach:   n.Liveness.Peers().Reach,
		Changed: func(draining []netip.Addr) {
			n.cfg.Floating.Dataplane.SetMoved(draining)
			n.Floating.Wake()
		},
	})
	n.Floating = floating.New(floating.Config{
		Machine: n.cfg.Floating, NodeID: n.record.NodeID, Peers: n.Liveness.Peers(), Connected: n.connected, Carrier: n.carrier, Logger: n.log,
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
