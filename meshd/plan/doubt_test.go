package plan

import (
	"net/netip"
	"testing"

	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestDoubtedNodesAreTheLastResort(t *testing.T) {
	nodes := nodesOf(Input{Self: "a", Nodes: []protocol.Node{{ID: "a"}, {ID: "b"}}, Doubted: map[string]bool{"b": true}})
	addrs := []netip.Addr{netip.MustParseAddr("10.0.0.2")}
	for state, want := range map[protocol.EndpointState]bool{protocol.EndpointServing: true, protocol.EndpointStarting: false, protocol.EndpointDraining: false} {
		n := protocol.Network{Services: []protocol.Service{{ID: "s"}}, Endpoints: []protocol.Endpoint{
			{ServiceID: "s", NodeID: "b", State: protocol.EndpointServing, Addrs: addrs},
			{ServiceID: "s", NodeID: "a", State: state, Addrs: addrs},
		}}
		if b := backendsByService(n, nodes, "a")["s"][0]; b.Draining != want || b.Away != want {
			t.Errorf("beside a local task in state %v, the doubted one is %+v, want away = %v", state, b, want)
		}
	}
}
