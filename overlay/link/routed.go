package link

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// RangeTable returns the routing table for the routed ranges of a network, in containers and on nodes without eBPF.
func RangeTable(vni uint32) uint32 { return wellknown.RangeMark | vni }

// IsRangeTable reports whether RangeTable returns a number.
func IsRangeTable(table uint32) bool { return table&0xff000000 == wellknown.RangeMark }

// Routed has the ranges that a container reaches through one interface.
type Routed struct {
	// Host is the index of the node's end.
	Host      int
	VNI       uint32
	Addrs, To []netip.Prefix
}

// The priorities of rules in containers. The routes are not in the main table, because the engine refuses to add an interface whose
// address a route there covers.
const (
	// specificFirst lets all routes of the main table win, except for the default one.
	specificFirst = 32000 + iota
	// ownNetwork keeps responses on their network, if several have the same range.
	ownNetwork
	// anyNetwork takes the rest, except for responses of published ports. Each further network has the next priority.
	anyNetwork
)

// ErrNoProcess means that a container has not started yet, or has ended.
var ErrNoProcess = errors.New("the container has no process")

// PutRouted replaces our routes and rules in the network namespace with a number. mesh are the subnets of the mesh network.
func (c *Netlink) PutRouted(nsid int, all []Routed, mesh []netip.Prefix) error {
	ns, err := c.namespaceOf(nsid)
	if err == nil && !ns.IsOpen() && len(all) > 0 {
		return ErrNoProcess
	}
	if !ns.IsOpen() {
		return err
	}
	defer ns.Close()
	inside, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer inside.Close()
	var routes []netlink.Route
	var rules []netlink.Rule
	for i, r := range all {
		host, err := c.h.LinkByIndex(r.Host)
		if err != nil {
			return err
		}
		for _, own := range r.Addrs {
			if some := r.routes(own.Addr(), host.Attrs().ParentIndex); len(some) > 0 {
				routes, rules = append(routes, some...), append(rules, r.rules(own, mesh, i)...)
			}
		}
	}
	return errors.Join(putInnerRules(inside, rules), putInnerRoutes(inside, routes))
}

// routes need no gateway, since containers send all frames to their node.
func (r Routed) routes(own netip.Addr, ifindex int) (out []netlink.Route) {
	for _, to := range r.To {
		if to.Addr().Is4() == own.Is4() {
			route := hopRoute(HopKey{RangeTable(r.VNI), to})
			route.LinkIndex, route.Scope, route.Src = ifindex, netlink.SCOPE_LINK, own.AsSlice()
			out = append(out, *route)
		}
	}
	return out
}

func (r Routed) rules(own netip.Prefix, mesh []netip.Prefix, rank int) []netlink.Rule {
	base := *Rule{V6: own.Addr().Is6(), Table: RangeTable(r.VNI)}.netlink()
	base.Protocol = uint8(routeProtocol)
	specific, same, rest := base, base, base
	specific.Priority, specific.Table, specific.SuppressPrefixlen = specificFirst, unix.RT_TABLE_MAIN, 0
	same.Priority, same.Src = ownNetwork, ipNet(own.Masked())
	rest.Priority = anyNetwork + rank
	if i := slices.IndexFunc(mesh, func(p netip.Prefix) bool { return p.Addr().Is4() == own.Addr().Is4() }); i >= 0 {
		rest.Src, rest.Invert = ipNet(mesh[i].Masked()), true
	}
	return []netlink.Rule{specific, same, rest}
}

func putInnerRules(h *netlink.Handle, want []netlink.Rule) error {
	have, err := dump(func() ([]netlink.Rule, error) { return h.RuleList(netlink.FAMILY_ALL) })
	if err != nil {
		return err
	}
	have = slices.DeleteFunc(have, func(r netlink.Rule) bool { return r.Protocol != uint8(routeProtocol) || r.Priority < specificFirst })
	return converge(have, want, h.RuleAdd, h.RuleDel, func(r netlink.Rule) any { return [...]any{r.Family, r.Priority, r.Table, prefix(r.Src)} })
}

func putInnerRoutes(h *netlink.Handle, want []netlink.Route) error {
	have, err := dump(func() ([]netlink.Route, error) {
		return h.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: routeProtocol}, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_PROTOCOL)
	})
	if err != nil {
		return err
	}
	have = slices.DeleteFunc(have, func(r netlink.Route) bool { return !IsRangeTable(uint32(r.Table)) })
	return converge(have, want, h.RouteReplace, h.RouteDel, func(r netlink.Route) any { return [...]any{r.Table, prefix(r.Dst)} })
}

// converge adds what is missing, and then removes what is not wanted. want may have duplicates.
func converge[T any](have, want []T, add, remove func(*T) error, key func(T) any) (err error) {
	exists, wanted := map[any]bool{}, map[any]bool{}
	for _, x := range have {
		exists[key(x)] = true
	}
	for _, x := range want {
		if !exists[key(x)] && !wanted[key(x)] {
			err = errors.Join(err, add(&x))
		}
		wanted[key(x)] = true
	}
	for _, x := range have {
		if !wanted[key(x)] {
			err = errors.Join(err, remove(&x))
		}
	}
	return err
}

// validateRouted lets the reverse path filter of a device find the routes of a RangeTable.
func (c *Netlink) validateRouted(table uint32, ifindex int) error {
	if !IsRangeTable(table) {
		return nil
	}
	l, err := c.h.LinkByIndex(ifindex)
	if err != nil {
		return err
	}
	return validateByMark(l.Attrs().Name)
}
