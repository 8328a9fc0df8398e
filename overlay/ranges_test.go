package overlay

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/overlay/object"
)

func TestWireGuardRangesLeaveOutSubnets(t *testing.T) {
	node := netip.MustParseAddr("192.0.2.2")
	s := State{Networks: []Network{
		{Transport: TransportWireGuard, Ranges: []Range{
			{Prefix: netip.MustParsePrefix("10.0.0.0/22"), Node: node}, {Prefix: object.InsidePrefix6(), Node: node},
		}},
		{Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")}, Ranges: []Range{{Prefix: netip.MustParsePrefix("10.8.0.0/24"), Node: node}}},
	}}
	if got, want := fmt.Sprint(allowedRanges(s)[node]), "[10.0.0.0/24 10.0.2.0/23]"; got != want {
		t.Errorf("AllowedIPs %s, want %s", got, want)
	}
}

func TestSecondAddressesGetNoMulticast(t *testing.T) {
	holder := Endpoint{VNI: 1, Addr: netip.MustParseAddr("10.0.1.2"), Node: netip.MustParseAddr("192.0.2.2")}
	n := Network{VNI: 1, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")}}
	n.Ranges = []Range{{Prefix: netip.MustParsePrefix("10.0.1.200/32"), Via: holder.Addr, Node: holder.Node}}
	s := State{Networks: []Network{n}, Endpoints: []Endpoint{holder}}.withSecondAddrs()
	if got := relayNetwork(s, hostInfo{}, n).Endpoints; len(got) != 1 || got[0].Addr != holder.Addr {
		t.Errorf("receivers %v, want only %v", got, holder)
	}
}
