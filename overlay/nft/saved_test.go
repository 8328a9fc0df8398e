package nft_test

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/overlay/nft"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/nft/firewall"
	"github.com/meshd/meshd/overlay/nft/policyfilter"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/overlaytest"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/savedrules"
)

// Package test/suites/dataplane checks the same for the nodes of each of its tests. This test also has the tables that exist only briefly.
func TestSavedTablesLoad(t *testing.T) {
	for name, put := range everyTable() {
		t.Run(name, func(t *testing.T) {
			need.Kernel(t, need.NftSocket)
			overlaytest.OwnNamespace(t)
			overlaytest.Command(t, "ip", "link", "add", rule.TunnelDevice, "index", "50", "type", "veth")
			for _, family := range []struct {
				v6             bool
				subnet, routed string
			}{{false, "10.0.1.0/24", "192.168.0.0/16"}, {true, "fd01::/64", "2001:db8::/32"}} {
				for _, err := range put(family.v6, netip.MustParsePrefix(family.subnet), netip.MustParsePrefix(family.routed)) {
					if err != nil {
						t.Fatal(err)
					}
				}
				listing := overlaytest.Command(t, "nft", "list", "ruleset")
				if listing == "" {
					t.Fatal("there are no rules")
				}
				if err := savedrules.Check(listing); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// everyTable returns functions that create tables with all kinds of rules. Addresses come from subnet, and routed lies behind a router.
func everyTable() map[string]func(v6 bool, subnet, routed netip.Prefix) []error {
	const tunnelIndex = 50
	return map[string]func(bool, netip.Prefix, netip.Prefix) []error{
		"overlay": func(v6 bool, subnet, _ netip.Prefix) []error {
			own := subnet.Addr().Next()
			return []error{
				nft.PutMasquerade(nft.Masquerade{Subnets: subnet.String(), Resolver: 7953}), nft.PutTunnel(netip.AddrPortFrom(own, 4789)),
				nft.PutSender(nft.Sender{Addr: own, Tunnel: 4789, WireGuard: [2]uint16{51820}}), nft.PutTransit(v6), nft.PutOutput(v6),
			}
		},
		"firewall": func(v6 bool, subnet, _ netip.Prefix) []error {
			return []error{
				firewall.PutOpen(firewall.Open{Resolver: 7953, Published: true, Answers: true}), firewall.PutUserMarks(),
				firewall.PutNodePorts("2377/tcp 4789/udp out 2376/public 51830/public-udp vpn"), firewall.PutNode(subnet.Addr()),
				firewall.PutAdmit(v6), firewall.PutRedirect(v6),
			}
		},
		"egress": func(_ bool, subnet, routed netip.Prefix) []error {
			near, far := subnet.Addr().Next(), subnet.Addr().Next().Next()
			return []error{nft.PutEgress(nft.Egress{
				Subnets: []netip.Prefix{subnet}, Direct: []netip.Addr{routed.Addr()}, Sources: map[netip.Addr]netip.Addr{far: routed.Addr()},
				Local: map[netip.Addr]uint32{near: rule.MarkGateway}, Remote: map[netip.Addr]uint32{far: rule.MarkPrefix + 1},
			}, false)}
		},
		"floating": func(_ bool, subnet, routed netip.Prefix) []error {
			hop := nft.NextHop{Addr: subnet.Addr().Next(), Device: tunnelIndex}
			callers := []nft.Caller{{Protocol: 6, From: netip.AddrPortFrom(routed.Addr(), 1000), Port: 80}}
			relays := []nft.Relay{{To: hop, All: true, Callers: callers}, {To: hop, Callers: callers}}
			return []error{
				nft.PutHandover([]nft.Handover{{Addr: subnet.Addr(), Relays: relays, Quiet: true, Responses: hop, Swapping: true}}),
				nft.PutSilent(map[netip.Addr]netip.Addr{netip.MustParseAddr("192.0.2.1"): netip.MustParseAddr("192.0.2.2")}),
			}
		},
		"bridge": func(_ bool, subnet, routed netip.Prefix) []error {
			key, own := subnet.String(), subnet.Addr().Next()
			return []error{
				bridge.PutEdge(bridge.Edge{
					Port: 4789, Networks: key, Mesh: key, Sealed: key, Multicast: key, Resolver: 7953,
					Gateways: netip.PrefixFrom(own, own.BitLen()).String(),
					Ranges:   bridge.RangesKey([]bridge.Range{{VNI: 4097, Prefix: routed, Subnet: subnet, Device: "mv1"}}),
				}),
				bridge.PutSource(bridge.Source{Device: "mv1", MAC: [6]byte{2, 0, 0, 0, 0, 1}, Addr: own}), bridge.PutIsolated(own),
				bridge.PutEdgePeer(bridge.EdgePeer{Addr: own, Mark: rule.MarkPrefix + 1}), bridge.PutUp(rule.MarkPrefix + 1),
			}
		},
		"policy": func(_ bool, subnet, routed netip.Prefix) []error {
			return []error{policyfilter.New(7953).Set(everyRule(subnet, routed), nil)}
		},
	}
}

// everyRule returns a policy with all kinds of peers and ports.
func everyRule(subnet, routed netip.Prefix) policy.State {
	side := policy.Side{Closed: true}
	for _, peer := range []policy.Peer{
		{Kind: policy.Service, Name: "web"}, {Kind: policy.Stack, Name: "shop"}, {Kind: policy.Range, Range: routed}, {Kind: policy.Any},
		{Kind: policy.Node}, {Kind: policy.Outside}, {Kind: policy.Name, Name: "example.com"},
	} {
		for _, ports := range []policy.Ports{
			{}, {Protocol: policy.ICMP}, {Protocol: policy.TCP, First: 80, Last: 80}, {Protocol: policy.UDP, First: 53, Last: 99},
		} {
			side.Rules = append(side.Rules, policy.Rule{Peer: peer, Ports: ports})
		}
	}
	gateway := subnet.Addr().Next()
	onIngress, onUser := gateway.Next(), gateway.Next().Next()
	return policy.State{
		IngressVNI: 1, Gateways: []netip.Addr{gateway}, Restricted: []netip.Prefix{routed},
		Routes: []policy.Route{{VNI: 2, Prefix: routed, Via: onUser}},
		Workloads: []*policy.Workload{{
			ID: "web", Kind: policy.Service, Name: "web", Stack: "shop", Policy: policy.Policy{From: side, To: side},
			Addresses: []policy.Address{{VNI: 1, Addr: onIngress, Local: true}, {VNI: 2, Addr: onUser, Local: true}},
		}},
	}
}
