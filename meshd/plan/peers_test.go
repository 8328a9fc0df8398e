package plan

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
)

func TestProtectionOfPeers(t *testing.T) {
	for name, c := range map[string]struct {
		at   string
		nat  protocol.NAT
		want overlay.Protection
	}{
		"both in the subnet":                   {at: "10.0.0.1", want: overlay.ProtectionTrusted},
		"this node has moved, and is not told": {at: "192.0.2.1", want: overlay.ProtectionEncrypted},
		"this node is behind a router":         {at: "10.0.0.1", nat: protocol.NATOutbound, want: overlay.ProtectionOutbound},
	} {
		in := Input{Self: "a", SelfAddr: netip.MustParseAddr(c.at), Nodes: []protocol.Node{
			{ID: "a", DataAddr: netip.MustParseAddr("10.0.0.1"), NAT: c.nat}, {ID: "b", DataAddr: netip.MustParseAddr("10.0.0.2")},
		}}
		in.Encryption = protocol.Encryption{Trusted: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
		if got := peers(in, nil)[0].Protection; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
