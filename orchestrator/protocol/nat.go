package protocol

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/wellknown"
)

// NAT says how a router translates the addresses of a node. The node finds that out with a manager; see admission.Locate.
type NAT string

// The kinds of NAT.
const (
	// NATNone means that other nodes reach the node at an address of its machine.
	NATNone NAT = ""
	// NATForwarded means that they reach it at the address of its router, which it advertises.
	NATForwarded NAT = "forwarded"
	// NATSource means that its connections to managers are translated, but one has reached it at its own address. Nodes elsewhere may not.
	NATSource NAT = "source"
	// NATOutbound means that nobody can call the node.
	NATOutbound NAT = "outbound-only"
)

// Hidden reports whether the node's own address means nothing at other sites, where another machine may have it.
func (n NAT) Hidden() bool { return n == NATSource || n == NATOutbound }

// OwnAddr returns the data address that the node has reported.
func (n Node) OwnAddr() netip.Addr { return cmp.Or(n.LocalAddr, n.DataAddr) }

// SharesRouter reports whether two nodes reach the managers from the same public address.
func (n Node) SharesRouter(o Node) bool {
	return n.NAT != NATNone && o.NAT != NATNone && cmp.Or(n.Source, n.DataAddr) == cmp.Or(o.Source, o.DataAddr)
}

// BothOutbound reports whether two nodes are behind different routers, and nobody can call either.
func (n Node) BothOutbound(o Node) bool {
	return n.NAT == NATOutbound && o.NAT == NATOutbound && !n.SharesRouter(o)
}

// Trusts reports whether two nodes are in the same trusted subnet, and reach each other there without translation.
func (e Encryption) Trusts(a, b Node) bool {
	switch {
	case a.NAT == NATForwarded || b.NAT == NATForwarded:
		return false
	case (a.NAT == NATOutbound || b.NAT == NATOutbound) && !a.SharesRouter(b):
		return false
	}
	return slices.ContainsFunc(e.Trusted, func(p netip.Prefix) bool {
		return p.Contains(a.DataAddr.WithZone("")) && p.Contains(b.DataAddr.WithZone(""))
	})
}

// GossipAddr returns the address at which self calls a peer for gossip and probes. It is inside WireGuard if a router may be in between,
// which would drop such calls, or answer them itself.
func (e Encryption) GossipAddr(self, peer Node) netip.Addr {
	if peer.ID != self.ID && (self.NAT.Hidden() || peer.NAT.Hidden()) && !e.Trusts(self, peer) {
		return wellknown.InsideAddr(peer.ID)
	}
	return peer.DataAddr
}

// NodeByID returns the node with an ID, or one that has only the ID.
func NodeByID(nodes []Node, id string) Node {
	if i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == id }); i >= 0 {
		return nodes[i]
	}
	return Node{ID: id}
}

// ExplainOutbound says why a node with NATOutbound cannot be called. source is the address that managers see.
func ExplainOutbound(own, source netip.Addr) string {
	return fmt.Sprintf("it is behind NAT, and responds neither at its own address %s nor at its public address %s. "+
		"Keep it as a worker, or let its router forward the ports of meshd to it", own, source)
}
