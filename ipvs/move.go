package ipvs

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Mover is a Balancer whose connections to published ports can move to another entry node, together with the address that their clients
// have called. The steps are Offer, Share, Adopt and Follow. Each may be repeated, and returns the connections for which it has succeeded.
// After Adopt, the client's packets may enter at either node.
type Mover interface {
	// Offer returns the connections to an address of this node. They continue if this node sees only one of their directions.
	Offer(netip.Addr) ([]Connection, error)
	// Share runs on the backends' node. It accepts the packets of connections that entered at from also if they come through to.
	Share(list []Connection, from, to EntryNode) ([]Connection, error)
	// Adopt runs on the new entry node, where packets arrive on the device with this index. It skips connections whose backend
	// does not serve their port.
	Adopt(list []Connection, device int) ([]Connection, error)
	// Follow runs on the backends' node. It sends the responses through to instead of from.
	Follow(list []Connection, from, to EntryNode) ([]Connection, error)
	// Forget removes connections from an entry node.
	Forget([]Connection) error
}

// EntryNode is a node where connections enter the cluster. The zero value is this node.
type EntryNode struct {
	// Addr is the address of its tunnel. Mark identifies it in connection tracking, on nodes without eBPF.
	Addr netip.Addr
	Mark uint32
}

// Here reports whether n is this node.
func (n EntryNode) Here() bool { return !n.Addr.IsValid() }

// Translation has the addresses of a connection before and after a node has translated them.
type Translation struct {
	Protocol Protocol
	// Client has called To.
	Client, To netip.AddrPort
	// Backend gets the packets from Source.
	Source, Backend netip.AddrPort
}

// Valid reports whether t is of TCP or UDP, and has four unicast addresses of one IP version with ports.
func (t Translation) Valid() bool {
	for _, end := range []netip.AddrPort{t.Client, t.To, t.Source, t.Backend} {
		if a := end.Addr(); !a.IsGlobalUnicast() || a.Is4In6() || a.Zone() != "" || a.Is4() != t.To.Addr().Is4() || end.Port() == 0 {
			return false
		}
	}
	return t.Protocol == TCP || t.Protocol == UDP
}

// Phase says how far a connection has come.
type Phase uint8

// The phases. Nodes exchange these numbers.
const (
	Opening Phase = iota // the TCP handshake is incomplete
	Open
	Closing // at least one side has finished sending
	Closed
)

// Connection is a TCP connection or a UDP flow.
type Connection struct {
	Translation
	Phase Phase
	// Idle is the time since this node saw a packet, in whole seconds.
	Idle time.Duration `json:"-"`
}

// Serving returns a function that finds the published port and the backend of a connection from outside, if s allows that translation.
func (s State) Serving() func(Translation) (Key, Backend, bool) {
	ports := map[Key][]Backend{}
	for _, svc := range s.Services {
		ports[svc.Key] = svc.Backends
	}
	return func(t Translation) (Key, Backend, bool) {
		key := Key{VNI: s.MeshVNI, VIP: t.To.Addr(), Port: t.To.Port(), Protocol: t.Protocol}
		if _, own := ports[key]; !own {
			if key.VIP = netip.IPv6Unspecified(); t.To.Addr().Is4() {
				key.VIP = netip.Addr{}
			}
		}
		i := slices.IndexFunc(ports[key], func(b Backend) bool { return netip.AddrPortFrom(b.Addr, cmp.Or(b.Port, key.Port)) == t.Backend })
		if i < 0 || t.Source.Addr() != t.Client.Addr() {
			return key, Backend{}, false
		}
		return key, ports[key][i], true
	}
}
