package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestSubnets(t *testing.T) {
	p := netip.MustParsePrefix
	uses := []machine.Use{
		{Prefix: p("10.0.1.7/32"), What: "the address", Host: true},
		{Prefix: p("192.168.1.7/32"), What: "the address at home", Host: true},
		{Prefix: p("fd00:1::7/128"), What: "the IPv6 address", Host: true},
		{Prefix: p("10.0.200.2/32"), What: "the resolver", Host: true},
		{Prefix: p("10.0.0.0/8"), What: "the wide route"},
		{Prefix: p("10.9.9.0/24"), What: "the VPN's route"},
	}
	for subnet, want := range map[string]string{
		"10.0.64.0/18":    "is in 10.0.0.0/16, which is probably the network of the address",
		"10.0.192.0/18":   "overlaps the resolver",
		"10.9.0.0/18":     "overlaps the VPN's route",
		"fd00:1::/64":     "overlaps the IPv6 address",
		"10.9.64.0/18":    "",
		"10.64.0.0/18":    "",
		"192.168.50.0/24": "",
		"fd00:2::/64":     "",
	} {
		l, says := level(Subnets([]protocol.Network{{Name: "n", Subnets: []protocol.Subnet{{Prefix: p(subnet)}}}}, uses), "subnets")
		if (l == OK) != (want == "") || !strings.HasSuffix(says, want) {
			t.Errorf("%s: %s, %s; want %q", subnet, l, says, want)
		}
	}
}
