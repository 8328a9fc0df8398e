package plan

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

func TestVisitorPortsByAddress(t *testing.T) {
	s := policy.State{Nodes: []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}}
	s.VisitorPorts, s.VisitorPortsAt = visitorPorts(Input{HTTPS: []string{":8443"}}, protocol.Network{Services: []protocol.Service{{
		Labels: map[string]string{"mesh.publish.22": "192.0.2.1", "mesh.publish.23": "eth1"},
		Ports:  []swarm.PortConfig{{PublishedPort: 22}, {PublishedPort: 23}, {PublishedPort: 24}},
	}}}, s.Nodes)
	for i, a := range s.Nodes {
		open := policy.Rule{}.PortsAt(s.Destination(a))
		for port, want := range map[uint16]bool{22: i == 0, 23: false, 24: true, 8443: true} {
			if slices.ContainsFunc(open, func(p policy.Ports) bool { return p.Contains(policy.TCP, port) }) != want {
				t.Errorf("%v has %v, want port %d: %v", a, open, port, want)
			}
		}
	}
}
