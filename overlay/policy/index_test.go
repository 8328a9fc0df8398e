package policy

import (
	"net/netip"
	"testing"
)

// The HTTP proxy calls from the address of its node.
func TestEndsKnowNodes(t *testing.T) {
	gateway, node, client := netip.MustParseAddr("10.255.0.1"), netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	x := NewIndex(State{IngressVNI: 1, Gateways: []netip.Addr{gateway}, Nodes: []netip.Addr{node}})
	for addr, want := range map[netip.Addr]bool{gateway: true, node: true, client: false} {
		source, _ := x.Ends(Connection{VNI: 1, Source: netip.AddrPortFrom(addr, 1), Inbound: true})
		_, destination := x.Ends(Connection{VNI: 1, Destination: netip.AddrPortFrom(addr, 1)})
		if source.Node != want || destination.Node != want {
			t.Errorf("%s: got %+v and %+v, want Node %v", addr, source, destination, want)
		}
	}
}
