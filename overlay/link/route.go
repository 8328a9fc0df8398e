package link

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Route is a route from the node to one container.
type Route struct {
	Ifindex int
	// Source is the source address of the node's own packets. It may be unset.
	Source netip.Addr
	// First puts a copy of the route into the table "local". The kernel consults that before the tables of other programs, in which a
	// VPN may have a default route. A routing rule would not do, since one that is added later comes before it.
	First bool
}

// Routes lists the routes that PutRoute created, by destination.
func (c *Netlink) Routes() (map[netip.Addr]Route, error) {
	routes, err := dump(func() ([]netlink.Route, error) {
		const inAllTables = netlink.RT_FILTER_PROTOCOL | netlink.RT_FILTER_TABLE
		return c.h.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: routeProtocol}, inAllTables)
	})
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	out, copies := map[netip.Addr]Route{}, map[netip.Addr]Route{}
	for _, r := range routes {
		in := map[int]map[netip.Addr]Route{unix.RT_TABLE_MAIN: out, unix.RT_TABLE_LOCAL: copies}[r.Table]
		if in != nil && r.Dst != nil && r.Type == unix.RTN_UNICAST {
			in[addr(r.Dst.IP)] = Route{Ifindex: r.LinkIndex, Source: addr(r.Src)}
		}
	}
	for to, r := range copies {
		r.First = out[to] == r
		out[to] = r
	}
	return out, nil
}

// PutRoute sets the route to one address.
func (c *Netlink) PutRoute(to netip.Addr, r Route) error {
	if err := c.enableIPv6At(to, r.Ifindex); err != nil {
		return err
	}
	route := hostRoute(to)
	route.LinkIndex, route.Scope = r.Ifindex, netlink.SCOPE_LINK
	if r.Source.IsValid() {
		route.Src = r.Source.AsSlice()
	}
	err := c.h.RouteReplace(route)
	if route.Table = unix.RT_TABLE_LOCAL; err == nil && r.First {
		err = c.h.RouteReplace(route)
	}
	if err != nil {
		return fmt.Errorf("route to %s: %w", to, err)
	}
	return nil
}

// enableIPv6At enables IPv6 on a device of ours if a is an IPv6 address.
func (c *Netlink) enableIPv6At(a netip.Addr, ifindex int) error {
	if a.Is4() {
		return nil
	}
	l, err := c.h.LinkByIndex(ifindex)
	if err != nil {
		return fmt.Errorf("device %d: %w", ifindex, err)
	}
	return enableIPv6(l.Attrs().Name)
}

// DeleteRoute removes our route to an address. A missing route is no error.
func (c *Netlink) DeleteRoute(to netip.Addr) error {
	first := hostRoute(to)
	first.Table = unix.RT_TABLE_LOCAL
	if err := errors.Join(c.deleteRoute(first), c.deleteRoute(hostRoute(to))); err != nil {
		return fmt.Errorf("delete route to %s: %w", to, err)
	}
	return nil
}

// deleteRoute removes a route of any scope, if it exists.
func (c *Netlink) deleteRoute(r *netlink.Route) error {
	r.Scope = netlink.SCOPE_NOWHERE
	if err := c.h.RouteDel(r); !missing(err) {
		return err
	}
	return nil
}

func hostRoute(to netip.Addr) *netlink.Route {
	return &netlink.Route{
		Dst:      ipNet(single(to)),
		Protocol: routeProtocol,
	}
}

// GatewayAddrs lists the addresses on the gateway device.
func (c *Netlink) GatewayAddrs() (map[netip.Addr]bool, error) {
	out := map[netip.Addr]bool{}
	l, err := c.h.LinkByName(GatewayName)
	if missing(err) {
		return out, nil
	}
	if err != nil {
		return nil, err
	}
	addrs, err := dump(func() ([]netlink.Addr, error) { return c.h.AddrList(l, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("addresses of %s: %w", GatewayName, err)
	}
	for _, a := range addrs {
		out[addr(a.IP)] = true
	}
	return out, nil
}

// PutGatewayAddr adds a gateway's address to the node.
func (c *Netlink) PutGatewayAddr(a netip.Addr) error { return c.PutAddr(GatewayName, a) }

// PutAddr adds a single address to a device of ours.
func (c *Netlink) PutAddr(name string, a netip.Addr) error {
	l, err := c.h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := c.enableIPv6At(a, l.Attrs().Index); err != nil {
		return err
	}
	if a.Is4() { // a strict reverse path filter would drop what arrives on the other WireGuard device during a key rotation
		if err := PutSysctl("net/ipv4/conf/"+name+"/rp_filter", "2"); err != nil {
			return err
		}
	}
	// AddrReplace would notify all watchers, including our own, even if nothing changes.
	if err := c.h.AddrAdd(l, hostAddr(a)); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("address %s on %s: %w", a, name, err)
	}
	return nil
}

// DeleteGatewayAddr removes a gateway's address from the node.
func (c *Netlink) DeleteGatewayAddr(a netip.Addr) error {
	l, err := c.h.LinkByName(GatewayName)
	if err == nil {
		err = c.h.AddrDel(l, hostAddr(a))
	}
	if err != nil && !missing(err) {
		return fmt.Errorf("delete address %s on %s: %w", a, GatewayName, err)
	}
	return nil
}

func hostAddr(a netip.Addr) *netlink.Addr {
	out := &netlink.Addr{IPNet: ipNet(single(a))}
	if a.Is6() {
		out.Flags = unix.IFA_F_NODAD // every node has this address, and the device has no link
	}
	return out
}

// Underlay lists the indexes of the devices that have the address local, those that have a default route, and
// those that have any address which others can reach.
func (c *Netlink) Underlay(local netip.Addr) (byAddr, byRoute, addressed []int, err error) {
	addrs, err := dump(func() ([]netlink.Addr, error) { return c.h.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, nil, nil, fmt.Errorf("list addresses: %w", err)
	}
	for _, a := range addrs {
		if local.IsValid() && addr(a.IP) == local {
			byAddr = append(byAddr, a.LinkIndex)
		}
		if a.IP.IsGlobalUnicast() {
			addressed = append(addressed, a.LinkIndex)
		}
	}
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, nil, nil, fmt.Errorf("list routes: %w", err)
	}
	for _, r := range routes {
		if r.Dst != nil && !isDefault(r.Dst) || r.Type != unix.RTN_UNICAST {
			continue
		}
		if r.LinkIndex > 0 {
			byRoute = append(byRoute, r.LinkIndex)
		}
		for _, hop := range r.MultiPath {
			byRoute = append(byRoute, hop.LinkIndex)
		}
	}
	return byAddr, byRoute, addressed, nil
}

// HostRoute is a route of the machine that is not ours.
type HostRoute struct {
	Prefix netip.Prefix
	// Device is the device's name, or empty for a route over several devices.
	Device string
	// Gateway is invalid if the destination is on the link.
	Gateway netip.Addr
	// Table is the routing table, or 0 for the main one.
	Table int
}

// HostRoutes lists the machine's unicast routes in all tables, except for default routes and those through our own devices.
func (c *Netlink) HostRoutes() ([]HostRoute, error) {
	routes, err := dump(func() ([]netlink.Route, error) {
		return c.h.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Table: unix.RT_TABLE_UNSPEC}, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	routes = slices.DeleteFunc(routes, func(r netlink.Route) bool {
		return r.Dst == nil || isDefault(r.Dst) || r.Type != unix.RTN_UNICAST || r.Protocol == routeProtocol && r.Table == unix.RT_TABLE_MAIN
	})
	devices, err := c.devicesOf(routes)
	if err != nil {
		return nil, err
	}
	var out []HostRoute
	for _, r := range routes {
		if devices[r.LinkIndex].Managed() {
			continue
		}
		if r.Table == unix.RT_TABLE_MAIN {
			r.Table = 0
		}
		out = append(out, HostRoute{prefix(r.Dst), devices[r.LinkIndex].Name, addr(r.Gw), r.Table})
	}
	return out, nil
}

// localRangeBits limits the size of a local route whose addresses are listed: 2^8 addresses.
const localRangeBits = 8

// LocalAddrs lists the addresses that the kernel accepts packets for, according to its local routes. It omits
// those of our devices, and those that are only valid on a link or on this machine. The devices may have fewer
// addresses: floating and anycast addresses often have only a route of type local. Such routes with more than
// 256 addresses are ignored.
func (c *Netlink) LocalAddrs() ([]netip.Addr, error) {
	local := &netlink.Route{Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL}
	routes, err := dump(func() ([]netlink.Route, error) {
		return c.h.RouteListFiltered(netlink.FAMILY_ALL, local, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_TYPE)
	})
	if err != nil {
		return nil, fmt.Errorf("list local routes: %w", err)
	}
	routes = slices.DeleteFunc(routes, func(r netlink.Route) bool { return r.Dst == nil || !r.Dst.IP.IsGlobalUnicast() })
	devices, err := c.devicesOf(routes)
	if err != nil {
		return nil, err
	}
	var out []netip.Addr
	for _, r := range routes {
		if devices[r.LinkIndex].Managed() {
			continue
		}
		ones, bits := r.Dst.Mask.Size()
		if bits-ones > localRangeBits {
			continue
		}
		a := addr(r.Dst.IP)
		for range 1 << (bits - ones) {
			out = append(out, a)
			a = a.Next()
		}
	}
	return out, nil
}

func isDefault(n *net.IPNet) bool {
	ones, _ := n.Mask.Size()
	return ones == 0
}

func addr(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

// prefix converts a prefix of the library, which may be nil.
func prefix(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	ones, _ := n.Mask.Size()
	return netip.PrefixFrom(addr(n.IP), ones)
}

// single returns the prefix that contains only a.
func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// ipNet converts a prefix for the library. It keeps the address' host bits.
func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
