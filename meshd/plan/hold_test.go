package plan

import (
	"net/netip"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

func TestHolds(t *testing.T) {
	for name, c := range map[string]struct {
		change         func(*protocol.Network, *protocol.Service)
		holds, serving int
	}{
		"awake":           {func(*protocol.Network, *protocol.Service) {}, 1, 1},
		"never sleeps":    {func(_ *protocol.Network, s *protocol.Service) { s.Wait = 0 }, 0, 0},
		"falling asleep":  {func(_ *protocol.Network, s *protocol.Service) { s.Sleeping = true }, 1, 0},
		"virtual IP":      {func(n *protocol.Network, _ *protocol.Service) { n.Ingress = false }, 1, 1},
		"local elsewhere": {func(_ *protocol.Network, s *protocol.Service) { s.Labels = map[string]string{label.Ingress: "local"} }, 0, 0},
		"IPv6": {func(n *protocol.Network, _ *protocol.Service) {
			n.Subnets, n.Endpoints = []protocol.Subnet{{Prefix: netip.MustParsePrefix("fd00::/64")}}, nil
		}, 2, 0},
	} {
		n := protocol.Network{ID: "n", VNI: 4096, Ingress: true, Services: []protocol.Service{{
			ID: "s", Name: "db", Wait: time.Minute, VIPs: []netip.Addr{netip.MustParseAddr("10.0.0.2")},
			Ports: []swarm.PortConfig{{PublishedPort: 8080, TargetPort: 80}, {PublishedPort: 53, Protocol: "udp"}},
		}}, Endpoints: []protocol.Endpoint{{ServiceID: "s", NodeID: "b", State: protocol.EndpointServing, Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.3")}}}}
		c.change(&n, &n.Services[0])
		holds, serving := Compile(Input{Self: "a", Nodes: []protocol.Node{{ID: "a"}, {ID: "b"}}, Networks: []protocol.Network{n}}).Holds, 0
		for _, h := range holds {
			if h.Serving {
				serving++
			}
		}
		if len(holds) != c.holds || serving != c.serving {
			t.Errorf("%s: %+v, want %d holds of which %d serve", name, holds, c.holds, c.serving)
		}
	}
}

func TestHoldJudgesTheTargetPort(t *testing.T) {
	rules, err := policy.ParseFrom("192.0.2.0/24:80")
	if err != nil {
		t.Fatal(err)
	}
	h := Hold{Port: 80, Policy: policy.Policy{From: policy.Side{Closed: true, Rules: rules}}}
	for from, want := range map[string]bool{"192.0.2.7:1": false, "198.51.100.7:1": true} {
		if h.Refuses(policy.NewIndex(policy.State{}), netip.MustParseAddrPort(from), netip.MustParseAddrPort("192.0.2.1:8080")) != want {
			t.Errorf("%s: want refused = %t", from, want)
		}
	}
}
