package plan

import (
	"net/netip"
	"slices"
	"testing"
)

func TestUnspecifiedAddressStaysWithinTheDefault(t *testing.T) {
	a := netip.MustParseAddr
	in := local{PublishOn: "eth1", Interfaces: []Interface{
		{Name: "eth0", Addrs: []netip.Addr{a("192.0.2.1")}}, {Name: "eth1", Addrs: []netip.Addr{a("10.0.0.1"), a("fd00::1")}},
	}}
	if got, _ := publishAddrs(in, map[string]string{"mesh.publish": "0.0.0.0/0,within-default"}, 80); !slices.Equal(got, []netip.Addr{a("10.0.0.1")}) {
		t.Errorf("the port is open on %v, want only 10.0.0.1", got)
	}
}
