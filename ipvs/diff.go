package ipvs

import (
	"net/netip"
	"slices"
)

// Plan lists the steps from one State to another. They must be applied in the order of the fields:
// new objects are added before old ones are removed.
type Plan struct {
	// AddAddrs are new addresses of the node.
	AddAddrs []netip.Addr
	// Put are new and changed services.
	Put []Service
	// PublishedChanged reports that the set of published ports changed.
	PublishedChanged bool
	// MeshChanged reports that MeshVNI, TunnelAddr, Loopback4 or Loopback6 changed.
	MeshChanged bool
	// PutClients are new and changed containers.
	PutClients []Client
	// RemoveClients are addresses that no container has any more.
	RemoveClients []ClientAddr
	Remove        []Key
	RemoveAddrs   []netip.Addr
}

// Empty reports whether the plan has no steps.
func (p Plan) Empty() bool {
	return len(p.AddAddrs)+len(p.Put)+len(p.Remove)+len(p.RemoveAddrs)+len(p.PutClients)+len(p.RemoveClients) == 0 &&
		!p.PublishedChanged && !p.MeshChanged
}

// Diff returns the steps from one normalized state to another. It ignores names.
func Diff(have, want State) Plan {
	var p Plan
	held := make(map[Key]Service, len(have.Services))
	for _, s := range have.Services {
		held[s.Key] = s
	}
	wanted := make(map[Key]bool, len(want.Services))
	for _, s := range want.Services {
		wanted[s.Key] = true
		old, ok := held[s.Key]
		if !ok || !sameBalance(old, s) {
			p.Put = append(p.Put, s)
		}
		p.PublishedChanged = p.PublishedChanged || !ok && s.Published()
	}
	for _, s := range have.Services {
		if !wanted[s.Key] {
			p.Remove = append(p.Remove, s.Key)
			p.PublishedChanged = p.PublishedChanged || s.Published()
		}
	}
	p.AddAddrs = without(want.NodeAddrs, have.NodeAddrs)
	p.RemoveAddrs = without(have.NodeAddrs, want.NodeAddrs)
	p.diffClients(have.Clients, want.Clients)
	p.MeshChanged = have.MeshVNI != want.MeshVNI || have.Loopback4() != want.Loopback4() || have.Loopback6() != want.Loopback6() ||
		have.TunnelAddr != want.TunnelAddr
	return p
}

func sameBalance(a, b Service) bool {
	return a.Algorithm == b.Algorithm && a.Table == b.Table &&
		a.Affinity == b.Affinity && a.PreferLocal == b.PreferLocal && a.LocalOnly == b.LocalOnly &&
		a.Hold == b.Hold && a.ByPacket == b.ByPacket && a.AffinityGroup == b.AffinityGroup && a.DirectReturn == b.DirectReturn && a.Ejection == b.Ejection && slices.Equal(a.Backends, b.Backends)
}

func (p *Plan) diffClients(have, want []Client) {
	held := byAddr(have)
	for _, c := range want {
		// Each address has an entry of its own: an earlier process may have written only some of them.
		differs := func(a ClientAddr) bool {
			return held[a].ByPacket != c.ByPacket || !slices.Equal(held[a].Addrs, c.Addrs)
		}
		if slices.ContainsFunc(c.Addrs, differs) {
			p.PutClients = append(p.PutClients, c)
		}
	}
	wanted := byAddr(want)
	for _, c := range have {
		for _, a := range c.Addrs {
			if _, ok := wanted[a]; !ok {
				p.RemoveClients = append(p.RemoveClients, a)
			}
		}
	}
}

func byAddr(clients []Client) map[ClientAddr]Client {
	out := make(map[ClientAddr]Client, 2*len(clients)) // most have two networks
	for _, c := range clients {
		for _, a := range c.Addrs {
			out[a] = c
		}
	}
	return out
}

// without returns those of a that are not in b.
func without(a, b []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, x := range a {
		if !slices.Contains(b, x) {
			out = append(out, x)
		}
	}
	return out
}
