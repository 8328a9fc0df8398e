package plan

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/wireguard"
)

// peers returns the other nodes, and how this one reaches each of them.
func peers(in Input, nodes map[string]node) (out []overlay.Peer) {
	self := protocol.NodeByID(in.Nodes, in.Self)
	moved := self // the managers may still list this node at its former address
	moved.DataAddr = cmp.Or(in.SelfAddr, self.DataAddr)
	for _, n := range in.Nodes {
		if n.ID == in.Self || !n.DataAddr.IsValid() || nodes[n.ID].state == nodeReplaced {
			continue
		}
		p := overlay.Peer{
			ID: n.ID, Addr: n.DataAddr, Transport: overlay.TransportVXLAN, Protection: protection(in.Encryption, self, n),
			Endpoints: endpoints(self, n), Keys: keys(n, !self.SharesRouter(n)),
			Down: nodes[n.ID].state == nodeDown, Silent: in.Dead[n.ID] || in.Doubted[n.ID],
		}
		if p.Protection == overlay.ProtectionTrusted {
			p.Protection = protection(in.Encryption, moved, n)
		}
		if n.Direct && p.Protection != overlay.ProtectionOutbound {
			p.Transport = overlay.TransportDirect
		}
		out = append(out, p)
	}
	return out
}

func protection(e protocol.Encryption, self, peer protocol.Node) overlay.Protection {
	switch {
	case e.Trusts(self, peer):
		return overlay.ProtectionTrusted
	case self.NAT == protocol.NATOutbound || peer.NAT == protocol.NATOutbound:
		return overlay.ProtectionOutbound
	}
	return overlay.ProtectionEncrypted
}

// endpoints returns overlay.Peer.Endpoints. Nodes behind one router use their own network first.
func endpoints(self, peer protocol.Node) []netip.Addr {
	all := []netip.Addr{peer.OwnAddr()}
	switch {
	case self.NAT == protocol.NATNone && peer.NAT == protocol.NATNone:
		return nil
	case !peer.NAT.Hidden() || !peer.Source.IsValid():
		return all
	}
	all = append(all, peer.Source)
	if peer.NAT == protocol.NATOutbound && !self.SharesRouter(peer) {
		slices.Reverse(all)
	}
	return all
}

// keys returns the valid WireGuard keys that a node reports. mapped says that packets to it pass its router.
func keys(n protocol.Node, mapped bool) []wireguard.PublicKey {
	var out []wireguard.PublicKey
	for _, k := range n.Keys {
		if len(k.Key) != len(wireguard.Key{}) {
			continue
		}
		key := wireguard.PublicKey{Epoch: k.Epoch, Key: wireguard.Key(k.Key), Port: k.Port}
		if mapped && n.NAT == protocol.NATOutbound {
			key.MappedPort = k.MappedPort
		}
		out = append(out, key)
	}
	return out
}
