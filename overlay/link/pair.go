package link

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/vishvananda/netlink"
)

// AddPair links this namespace to another one. Both ends have the same name, and are down.
func (c *Netlink) AddPair(name string, other *os.File) error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.HardwareAddr = name, net.HardwareAddr{2, 'm', 'e', 's', 'h', 'p'} // udev would replace a random one
	pair := netlink.NewVeth(attrs)
	pair.PeerName, pair.PeerNamespace = name, netlink.NsFd(other.Fd())
	if err := c.h.LinkAdd(pair); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	return nil
}

// Behind opens the namespace at the other end of a pair. It returns nil if there is no such pair, or no process in the namespace.
func (c *Netlink) Behind(name string) (*os.File, error) {
	l, err := c.h.LinkByName(name)
	if err != nil {
		return nil, ignoreMissing(err)
	}
	return c.Namespace(l.Attrs().NetNsID)
}

// NameBehind returns the name that the other end of a container's interface has in inside, or "" if it is still here.
func (c *Netlink) NameBehind(id string, inside *Netlink) (string, error) {
	l, err := c.h.LinkByName(HostName(id))
	if err != nil || l.Attrs().NetNsID < 0 {
		return "", ignoreMissing(err)
	}
	if l, err = inside.h.LinkByIndex(l.Attrs().ParentIndex); err != nil {
		return "", err
	}
	return l.Attrs().Name, nil
}

// Gone reports whether a device is known not to exist.
func (c *Netlink) Gone(name string) bool {
	_, err := c.h.LinkByName(name)
	return missing(err)
}

// Move moves a device into another namespace. The socket of a WireGuard device stays here.
func (c *Netlink) Move(name string, to *os.File) error {
	l, err := c.h.LinkByName(name)
	if err == nil {
		err = c.h.LinkSetNsFd(l, int(to.Fd()))
	}
	if err != nil {
		return fmt.Errorf("move %s: %w", name, err)
	}
	return nil
}

// Connect brings a device up, with an address and with routes. via is their gateway, or the zero value.
func (c *Netlink) Connect(name string, own, via netip.Addr, to ...netip.Prefix) error {
	l, err := c.h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	err = errors.Join(c.h.AddrReplace(l, &netlink.Addr{IPNet: ipNet(netip.PrefixFrom(own, own.BitLen()))}), c.h.LinkSetUp(l))
	for _, p := range to {
		route := netlink.Route{LinkIndex: l.Attrs().Index, Dst: ipNet(p), Scope: netlink.SCOPE_LINK}
		if via.IsValid() {
			route.Gw, route.Scope, route.Flags = via.AsSlice(), netlink.SCOPE_UNIVERSE, int(netlink.FLAG_ONLINK)
		}
		err = errors.Join(err, c.h.RouteReplace(&route))
	}
	if err != nil {
		return fmt.Errorf("configure %s: %w", name, err)
	}
	return nil
}

// ForgetFlows removes tracked IPv4 connections in the calling thread's namespace, by their destinations before and after translation.
func ForgetFlows(match func(called, reached netip.Addr) bool) error {
	_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, netlink.FAMILY_V4, flowFilter(match))
	return err
}

type flowFilter func(called, reached netip.Addr) bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (match flowFilter) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	called, _ := netip.AddrFromSlice(f.Forward.DstIP.To4())
	reached, _ := netip.AddrFromSlice(f.Reverse.SrcIP.To4())
	return match(called, reached)
}
