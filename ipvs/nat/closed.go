package nat

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

// endClosed deletes TCP connections to ports that are no longer published on their address. The node resets them at their next packet.
func endClosed(before, now ipvs.State) error {
	c := closedPorts{own: now.NodeAddrs, backends: map[netip.AddrPort]bool{}}
	had := c.read(before)
	c.open = c.read(now)
	due := before.Services == nil && len(c.backends) > 0 // an earlier process may have had more
	for port := range had {
		due = due || c.closed(port)
	}
	if !due {
		return nil // reading all connections takes long
	}
	for _, family := range []netlink.InetFamily{unix.AF_INET, unix.AF_INET6} {
		if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, c); err != nil {
			return fmt.Errorf("delete connections to closed ports: %w", err)
		}
	}
	return nil
}

type closedPorts struct {
	own            []netip.Addr
	open, backends map[netip.AddrPort]bool
}

// read returns the published TCP ports of a state, and adds their backends.
func (c closedPorts) read(s ipvs.State) map[netip.AddrPort]bool {
	ports := map[netip.AddrPort]bool{}
	for _, svc := range s.Services {
		if !svc.Published() || svc.Protocol != ipvs.TCP {
			continue
		}
		for _, a := range addrsOf(s, svc) {
			ports[netip.AddrPortFrom(a, svc.Port)] = true
		}
		for _, b := range svc.Backends {
			c.backends[netip.AddrPortFrom(b.Addr, cmp.Or(b.Port, svc.Port))] = true
		}
	}
	return ports
}

func (c closedPorts) closed(port netip.AddrPort) bool {
	return !c.open[port] && slices.Contains(c.own, port.Addr())
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter. It spares the ports of the engine and of the node's own servers.
func (c closedPorts) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	called, _ := netip.AddrFromSlice(f.Forward.DstIP)
	answering, _ := netip.AddrFromSlice(f.Reverse.SrcIP)
	return ipvs.Protocol(f.Forward.Protocol) == ipvs.TCP && c.backends[netip.AddrPortFrom(answering.Unmap(), f.Reverse.SrcPort)] &&
		c.closed(netip.AddrPortFrom(called.Unmap(), f.Forward.DstPort))
}
