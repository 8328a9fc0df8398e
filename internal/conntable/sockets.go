package conntable

import "net/netip"

// ListSockets visits the TCP connections of the container with an address. It reports whether it could read them.
type ListSockets = func(vni uint32, container netip.Addr, visit func(local, remote netip.AddrPort)) bool

// Sockets finds the half-closed connections that containers have dropped without a packet, as Linux does if the other end never
// closes its half. It lists the sockets of each container once. The zero value finds none.
type Sockets struct {
	list  ListSockets
	found map[container]map[[2]netip.AddrPort]bool // nil if they are unknown
}

type container struct {
	vni  uint32
	addr netip.Addr
}

// Sockets returns the Sockets for one sweep. They find nothing before the table is half full, because a container may have
// connections without sockets, as with gVisor.
func (t Table) Sockets(list ListSockets) Sockets {
	if c, err := t.Counts(); err != nil || c.Occupied() < int(t.Limit/2) {
		return Sockets{}
	}
	return Sockets{list: list, found: map[container]map[[2]netip.AddrPort]bool{}}
}

// Dropped reports whether a connection that has been silent for so many seconds is such a one.
func (s Sockets) Dropped(t Tracking, idle int32, vni uint32, local, remote netip.AddrPort) bool {
	if s.list == nil || !t.Closing() || idle <= GivenUpTime {
		return false
	}
	at := container{vni, local.Addr()}
	open, listed := s.found[at]
	if !listed {
		open = map[[2]netip.AddrPort]bool{}
		if !s.list(vni, at.addr, func(local, remote netip.AddrPort) { open[[2]netip.AddrPort{local, remote}] = true }) {
			open = nil
		}
		s.found[at] = open
	}
	return open != nil && !open[[2]netip.AddrPort{local, remote}]
}
