package ebpf

import (
	"net/netip"

	"github.com/meshd/meshd/ipvs"
)

// CheckSockets lets a table that fills up remove half-closed connections that no longer exist. list visits the TCP connections of
// a container of this node, and reports whether it could.
//
// Deprecated: Use CheckContainers, which also frees the entries on other nodes.
func (b *Balancer) CheckSockets(list func(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) bool) {
	b.CheckContainers(socketList{b, list})
}

// socketList is the Containers of CheckSockets. It cannot make a container send a reset, so it removes entries itself.
type socketList struct {
	balancer *Balancer
	list     func(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) bool
}

func (socketList) Ended(uint32, netip.Addr) bool { return false }

func (l socketList) Sockets(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) bool {
	return l.list != nil && l.balancer.connections().UnderPressure() && l.list(vni, container, visit)
}

func (l socketList) Probe(vni uint32, _ netip.Addr, connections [][2]netip.AddrPort) error {
	s := l.balancer.newSweep()
	if s == nil {
		return nil
	}
	for _, ends := range connections {
		c := tracked{key: flowKey{
			Src: addrOf(ends[0].Addr()), Sport: portOf(ends[0].Port()), Dst: addrOf(ends[1].Addr()), Dport: portOf(ends[1].Port()),
			Proto: uint8(ipvs.TCP), Direction: forwardFlow, VNI: vni,
		}}
		if s.maps.Flows.Lookup(&c.key, &c.flow) == nil { // the container is the client
			c.key = c.opposite(c.key)
		}
		c.key.Direction = reverseFlow
		if s.maps.Flows.Lookup(&c.key, &c.flow) == nil && c.Tracking.Closing() {
			s.removeConnection(c)
		}
	}
	l.balancer.miscounted.Store(true)
	return s.err
}
