package lab

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// Readdress replaces the address of a node with another one in the lab's subnet, like a new DHCP
// lease. The node may be stopped, and keeps the address at its next start.
func (l *Lab) Readdress(node string, addr netip.Addr) error {
	r, err := readRecord(l.name)
	if err != nil {
		return err
	}
	n, err := r.node(node)
	if err != nil {
		return err
	}
	if !r.Subnet.Contains(addr) {
		return fmt.Errorf("address %s is not in the lab's subnet %s", addr, r.Subnet)
	}
	if err := updateNode(l.name, node, func(n *nodeRecord) { n.Address = addr }); err != nil || !n.Init.alive() {
		return err
	}
	device := cmp.Or(n.Device, defaultDevice)
	h, err := handleIn(l.name, node)
	if err != nil {
		return err
	}
	defer h.Close()
	link, err := h.LinkByName(device)
	if err != nil {
		return err
	}
	old := &net.IPNet{IP: n.Address.AsSlice(), Mask: net.CIDRMask(r.Subnet.Bits(), n.Address.BitLen())}
	if err := h.AddrDel(link, &netlink.Addr{IPNet: old}); err != nil {
		return fmt.Errorf("remove %s from %s: %w", old, node, err)
	}
	if err := configure(h, device, []netip.Prefix{netip.PrefixFrom(addr, r.Subnet.Bits())}); err != nil {
		return err
	}
	if err := h.RouteReplace(&netlink.Route{Dst: defaultRoute(addr), Gw: host(r.Subnet, hubHost).AsSlice()}); err != nil {
		return fmt.Errorf("default route of %s: %w", node, err)
	}
	return nil
}
