package render

import (
	"net/netip"
	"reflect"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Node returns what all nodes are sent about a node. It leaves out a hostname that another node
// had first, because the name would resolve to both.
func Node(n *store.Node) protocol.Node {
	name := n.Hostname()
	if n.HostnameTaken() {
		name = ""
	}
	var local netip.Addr
	if own := n.OwnAddr(); own != n.DataAddr {
		local = own
	}
	return protocol.Node{
		LocalAddr: local, NAT: n.NAT, Unreached: n.Unreached,
		Role: n.Spec.Role,
		Keys: encryptionKeys(n),
		ID:   n.ID, Hostname: name, DataAddr: n.DataAddr, Source: n.Source, Direct: n.Direct, Labels: n.Spec.Labels,
		Stopping: n.Stopping, Down: n.Status.State == swarm.NodeStateDown, Responds: n.LacksOnlyDaemon(),
	}
}

// ManagerAddr returns the control address of a manager, or "" for other nodes.
func ManagerAddr(n *store.Node) string {
	if n.ManagerStatus == nil {
		return ""
	}
	return n.ManagerStatus.Addr
}

// SameNode compares what all nodes are sent about a node.
func SameNode(a, b *store.Node) bool {
	return reflect.DeepEqual(Node(a), Node(b)) && ManagerAddr(a) == ManagerAddr(b)
}

// encryptionKeys returns the WireGuard keys of a node for other nodes.
func encryptionKeys(n *store.Node) []protocol.EncryptionKey {
	var out []protocol.EncryptionKey
	for _, k := range n.Keys {
		out = append(out, protocol.EncryptionKey(k))
	}
	return out
}
