package nat

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/meshd/meshd/ipvs"
)

func TestConnectionsToRemovedBackends(t *testing.T) {
	r := removedBackends{
		{netip.MustParseAddr("10.1.0.2"), ipvs.UDP}: true,
		{netip.MustParseAddr("fd00::2"), ipvs.TCP}:  true,
	}
	for _, c := range []struct {
		backend  string
		protocol ipvs.Protocol
		want     bool
	}{
		{"10.1.0.2", ipvs.UDP, true},
		{"10.1.0.2", ipvs.TCP, false},
		{"10.1.0.3", ipvs.UDP, false},
		{"fd00::2", ipvs.TCP, true},
		{"", ipvs.TCP, false},
	} {
		f := &netlink.ConntrackFlow{Forward: netlink.IPTuple{Protocol: uint8(c.protocol)}, Reverse: netlink.IPTuple{SrcIP: net.ParseIP(c.backend)}}
		if got := r.MatchConntrackFlow(f); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
		if f.Forward.DstIP = f.Reverse.SrcIP; r.MatchConntrackFlow(f) {
			t.Errorf("%+v: a connection that was not balanced is selected", c)
		}
	}
}
