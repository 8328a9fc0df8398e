package link

import (
	"errors"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// RouteGroups makes a container's interface with an address the default for multicast and broadcast of that IP version, unless it has
// chosen another one before. It returns unix.ENETDOWN if there is no such interface yet, or it is down.
func RouteGroups(namespace *os.File, own netip.Addr) error {
	inside, err := netlink.NewHandleAt(netns.NsHandle(namespace.Fd()), unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer inside.Close()
	addrs, err := dump(func() ([]netlink.Addr, error) { return inside.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return err
	}
	i := slices.IndexFunc(addrs, func(a netlink.Addr) bool { return a.IP.Equal(own.AsSlice()) })
	if i < 0 {
		return unix.ENETDOWN
	}
	for _, to := range wellknown.Groups() {
		if to.Addr().Is6() != own.Is6() {
			continue
		}
		route := &netlink.Route{Dst: ipNet(to), LinkIndex: addrs[i].LinkIndex, Scope: netlink.SCOPE_LINK}
		if own.Is6() { // the kernel has such a route for each interface, with metric 256
			route.Table, route.Type, route.Priority = unix.RT_TABLE_LOCAL, unix.RTN_MULTICAST, 255
		}
		if err := inside.RouteAdd(route); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return nil
}
