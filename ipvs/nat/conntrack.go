package nat

import (
	"fmt"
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
			family := netlink.InetFamily(unix.AF_INET)
			if a.Is6() {
				family = unix.AF_INET6
			}
			if !stay[a] {
				removed[family][removedBackend{a, p}] = true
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

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (r removedBackends) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	a, _ := netip.AddrFromSlice(f.Reverse.SrcIP)
	return r[removedBackend{a.Unmap(), ipvs.Protocol(f.Forward.Protocol)}]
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
