package link

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Path is the underlay's route to another node.
type Path struct {
	Ifindex int
	// MAC is the device's MAC address.
	MAC [6]byte
	// MTU is the route's MTU in bytes, which path MTU discovery lowers, or the device's if the route has none.
	MTU int
	// Source is the address that the kernel gives packets whose sender has chosen none. It may be unset.
	Source netip.Addr
	// OnLink says that the device is an Ethernet device, and that there is no router in between.
	OnLink bool
	// ManyMACs is Device.ManyMACs.
	ManyMACs bool
}

// minPathMTU is the lowest MTU in bytes that is accepted from a route: what IPv6 requires of every link (RFC
// 8200, 5). Any machine can claim a lower one by ICMP, and all containers would send smaller packets. If the
// path really is narrower, packets are fragmented.
const minPathMTU = 1280

// PathTo looks up the route to a node. from is the packets' source address, which rules may route by, or unset. devices are those of the
// namespace. It returns false if there is no route, or if it leads through a device of ours.
func (c *Netlink) PathTo(from, to netip.Addr, devices map[int]Device) (Path, bool, error) {
	routes, err := c.h.RouteGet(to.AsSlice())
	var source netip.Addr
	if len(routes) > 0 {
		source = addr(routes[0].Src)
	}
	if from.BitLen() == to.BitLen() {
		routes, err = c.h.RouteGetWithOptions(to.AsSlice(), &netlink.RouteGetOptions{SrcAddr: from.AsSlice()})
	}
	if isUnreachable(err) || err == nil && len(routes) == 0 {
		return Path{}, false, nil
	}
	if err != nil {
		return Path{}, false, fmt.Errorf("route to %s: %w", to, err)
	}
	r := routes[0]
	dev := devices[r.LinkIndex]
	if !dev.Uplink() {
		return Path{}, false, nil
	}
	p := Path{Ifindex: r.LinkIndex, MAC: dev.MAC, MTU: dev.MTU, Source: source, OnLink: dev.Ethernet && len(r.Gw) == 0 && r.Via == nil, ManyMACs: dev.ManyMACs}
	if r.MTU > 0 {
		p.MTU = min(p.MTU, max(r.MTU, minPathMTU))
	}
	return p, true, nil
}

// SourceFor returns the source address for packets of a node that advertises a: a itself if it is local, and else, as behind NAT, the zero Addr. It asks
// the routes, because a socket can bind to any address where ip_nonlocal_bind is set.
func SourceFor(a netip.Addr) netip.Addr {
	if !a.IsValid() {
		return a
	}
	routes, err := netlink.RouteGet(a.Unmap().AsSlice())
	if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_LOCAL {
		return netip.Addr{}
	}
	return a.Unmap().WithZone("")
}

// IPHeader returns the size of the IP header of packets to an address, without options.
func IPHeader(to netip.Addr) int {
	if to.Unmap().Is6() {
		return 40
	}
	return 20
}

// isUnreachable reports whether an error concerns only the address that was looked up: a route forbids it
// (EINVAL, EACCES; ip-route(8), prohibit and similar), or the kernel does not support its IP version. Any node
// can claim such an address, and that must not affect the others.
func isUnreachable(err error) bool {
	return slices.ContainsFunc([]error{
		unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EINVAL, unix.EACCES, unix.EOPNOTSUPP, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT,
	}, func(e error) bool { return errors.Is(err, e) })
}

// Resolve makes the kernel resolve a neighbour's MAC address if it is unknown (NTF_USE), as for a packet.
func (c *Netlink) Resolve(n Neighbour) error {
	use := neigh(n, nil)
	use.State, use.Flags = 0, netlink.NTF_USE
	err := c.h.NeighSet(use)
	if err != nil && !missing(err) && !isUnreachable(err) {
		return fmt.Errorf("resolve neighbour %s: %w", n.Addr, err)
	}
	return nil
}
