package nat

import (
	"fmt"
	"maps"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
)

// forget deletes connections to removed backends from connection tracking, and UDP flows to backends that are away. Their next
// packets go to another backend, which answers datagrams and resets TCP connections that it does not know. The latter
// needs nf_conntrack_tcp_loose, which is on by default.
func forget(before, now ipvs.State) error {
	removed := map[netlink.InetFamily]removedBackends{unix.AF_INET: {}, unix.AF_INET6: {}}
	for _, p := range []ipvs.Protocol{ipvs.TCP, ipvs.UDP} {
		stay := backends(now, p)
		for a := range backends(before, p) {
			if !stay[a] {
				removed[familyOf(a)][removedBackend{a, p}] = true
			}
		}
	}
	for family, some := range removed {
		if len(some) == 0 {
			continue // reading all connections takes long
		}
		if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, some); err != nil {
			return fmt.Errorf("delete connections to %d removed backends: %w", len(some), err)
		}
	}
	return nil
}

type removedBackend struct {
	addr     netip.Addr
	protocol ipvs.Protocol
}

// removedBackends selects the connections to all removed backends. With a filter of the library for each of them, the removal of a large
// service would take minutes on a node with many connections, which any container can have.
type removedBackends map[removedBackend]bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter. It spares connections to a backend's own address, which network policy
// would reset.
func (r removedBackends) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	a, _ := netip.AddrFromSlice(f.Reverse.SrcIP)
	return !f.Forward.DstIP.Equal(f.Reverse.SrcIP) && r[removedBackend{a.Unmap(), ipvs.Protocol(f.Forward.Protocol)}]
}

// backends returns the backends that may keep their connections or flows.
func backends(s ipvs.State, p ipvs.Protocol) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for _, svc := range s.Services {
		for _, b := range svc.Backends {
			if !b.Away || p == ipvs.TCP {
				out[b.Addr] = true
			}
		}
	}
	return out
}

// redirect deletes UDP flows to published ports that lead to none of the port's backends. The kernel translates only the first packet
// of a flow. So a client that began to send while the port had no backend would be refused for as long as it keeps sending.
func redirect(before, now ipvs.State) error {
	had, has := udpPortsOf(before), udpPortsOf(now)
	changed := map[netlink.InetFamily]udpPorts{unix.AF_INET: {}, unix.AF_INET6: {}}
	for _, ports := range []udpPorts{had, has} {
		for port := range ports {
			if !maps.Equal(had[port], has[port]) {
				changed[familyOf(port.Addr())][port] = has[port]
			}
		}
	}
	for family, some := range changed {
		if len(some) == 0 {
			continue
		}
		if _, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, some); err != nil {
			return fmt.Errorf("delete flows to %d changed UDP ports: %w", len(some), err)
		}
	}
	return nil
}

// udpPorts maps published UDP ports to their backends, and those to whether they take new flows.
type udpPorts map[netip.AddrPort]map[netip.AddrPort]bool

func udpPortsOf(s ipvs.State) udpPorts {
	out := udpPorts{}
	for _, svc := range s.Services {
		if !svc.Published() || svc.Protocol != ipvs.UDP || svc.VIP.IsLoopback() {
			continue
		}
		backends := map[netip.AddrPort]bool{}
		for _, b := range svc.Backends {
			backends[netip.AddrPortFrom(b.Addr, b.Port)] = false
		}
		for _, b := range svc.Choosable() {
			backends[netip.AddrPortFrom(b.Addr, b.Port)] = true
		}
		for _, a := range addrsOf(s, svc) {
			if port := netip.AddrPortFrom(a, svc.Port); out[port] == nil || !svc.Everywhere() { // see tables.elements
				out[port] = backends
			}
		}
	}
	return out
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter. It selects flows to one of the ports that lead elsewhere than to its backends.
func (p udpPorts) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	called, _ := netip.AddrFromSlice(f.Forward.DstIP)
	answering, _ := netip.AddrFromSlice(f.Reverse.SrcIP)
	backends, ours := p[netip.AddrPortFrom(called.Unmap(), f.Forward.DstPort)]
	_, right := backends[netip.AddrPortFrom(answering.Unmap(), f.Reverse.SrcPort)]
	return ipvs.Protocol(f.Forward.Protocol) == ipvs.UDP && ours && !right
}

func familyOf(a netip.Addr) netlink.InetFamily {
	if a.Is6() {
		return unix.AF_INET6
	}
	return unix.AF_INET
}
