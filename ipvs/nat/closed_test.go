package nat

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/meshd/meshd/ipvs"
)

func TestConnectionsToClosedPorts(t *testing.T) {
	addr := netip.MustParseAddr
	c := closedPorts{own: []netip.Addr{addr("192.0.2.1"), addr("192.0.2.2")}, backends: map[netip.AddrPort]bool{}}
	c.open = c.read(ipvs.State{Services: []ipvs.Service{{
		Key: ipvs.Key{VIP: c.own[0], Port: 80, Protocol: ipvs.TCP}, Backends: []ipvs.Backend{{Addr: addr("10.0.0.2")}},
	}}})
	for ends, want := range map[[2]string]bool{
		{"192.0.2.2", "10.0.0.2"}:   true,
		{"192.0.2.1", "10.0.0.2"}:   false,
		{"192.0.2.9", "10.0.0.2"}:   false, // a floating address that has moved
		{"192.0.2.2", "172.17.0.2"}: false, // a port of the engine
	} {
		f := &netlink.ConntrackFlow{
			Forward: netlink.IPTuple{Protocol: uint8(ipvs.TCP), DstIP: net.ParseIP(ends[0]), DstPort: 80},
			Reverse: netlink.IPTuple{SrcIP: net.ParseIP(ends[1]), SrcPort: 80},
		}
		if got := c.MatchConntrackFlow(f); got != want {
			t.Errorf("%v: selected is %v, want %v", ends, got, want)
		}
	}
}
