package plan

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

func closedTo(peers ...policy.Rule) policy.Policy {
	return policy.Policy{From: policy.Side{Closed: true, Rules: peers}}
}

// withPolicy gives a service on one network a policy.
func withPolicy(in Input, network, service int, p policy.Policy) Input {
	in.Networks = slices.Clone(in.Networks)
	n := &in.Networks[network]
	n.Services = slices.Clone(n.Services)
	n.Services[service].Policy = p
	n.Revision++
	return in
}

func TestPolicyIsCompiledOnlyIfNeeded(t *testing.T) {
	var c Compiler
	in := large()
	if s := c.Compile(in).Policy; !reflect.DeepEqual(s, policy.State{}) {
		t.Errorf("without a policy, the state has %d workloads", len(s.Workloads))
	}
	enforcing, restricted := in, large()
	enforcing.Enforcing = true
	restricted.Networks[0].Restricted = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	restricted.Settings = protocol.SettingsOf(restricted.Networks)
	for name, in := range map[string]Input{"enforcing": enforcing, "restricted": restricted, "label": withPolicy(in, 1, 7, closedTo())} {
		if s := c.Compile(in).Policy; len(s.Workloads) != 1000 || len(s.Nodes) != 50 || len(s.Gateways) != 1 || s.IngressVNI != 4096 {
			t.Errorf("%s: %d workloads, %d nodes, gateways %v, VNI %d", name, len(s.Workloads), len(s.Nodes), s.Gateways, s.IngressVNI)
		}
	}
}

func TestNewestNetworkChangesOneWorkload(t *testing.T) {
	in := large()
	in.Enforcing = true
	for network := range in.Networks {
		var c Compiler
		before, changed := c.Compile(in).Policy, withPolicy(in, network, 5, closedTo())
		after := c.Compile(changed).Policy
		for i, w := range after.Workloads {
			if (w != before.Workloads[i]) != (i == 5) || w.Policy.Closed() != (i == 5) {
				t.Fatalf("network %d: workload %d is %+v, want a change of workload 5 only", network, i, w)
			}
		}
		if !after.Equal(Compile(changed).Policy) {
			t.Errorf("network %d: the cached result differs", network)
		}
	}
}

func TestWorkloads(t *testing.T) {
	endpoint := func(task, service, node, a string) protocol.Endpoint {
		return protocol.Endpoint{TaskID: task, ServiceID: service, NodeID: node, Addrs: []netip.Addr{addr(a)}}
	}
	proxy := policy.Rule{Peer: policy.Peer{Kind: policy.Proxy}, Ports: policy.RoutePorts()}
	labels := map[string]string{store.StackLabel: "shop", "mesh.http.host": "shop.example.com"}
	services := []protocol.Service{{ID: "web", Name: "shop_web", Labels: labels, VIPs: []netip.Addr{addr("10.0.0.2")}, Policy: closedTo(proxy)}}
	byHand := endpoint("hand", "", "b", "10.0.0.5")
	byHand.Workload = &policy.Workload{ID: "hand", Kind: policy.Container, Name: "shell"}
	got := Compile(Input{
		Self: "a", Exposed: map[string][]uint16{"w1": {8080}},
		Tasks: []protocol.Assignment{{Service: swarm.Annotations{Labels: labels}, Task: swarm.Task{ID: "w1", NetworksAttachments: []swarm.NetworkAttachment{
			{Network: swarm.Network{ID: "mesh"}, Addresses: []netip.Prefix{netip.MustParsePrefix("10.255.0.3/16")}},
		}}}},
		Networks: []protocol.Network{
			{ID: "mesh", VNI: 1, Ingress: true, Services: services, Endpoints: []protocol.Endpoint{endpoint("w1", "web", "a", "10.255.0.3"), endpoint("w2", "web", "b", "10.255.0.4")}},
			{ID: "user", VNI: 2, Services: services, Endpoints: []protocol.Endpoint{
				byHand, endpoint("r1", "removed", "b", "10.0.0.3"), endpoint("r2", "removed", "b", "10.0.0.4"), endpoint("w1", "web", "a", "10.0.0.3"),
			}},
		},
	}).Policy.Workloads
	want := []*policy.Workload{
		{ID: "hand", Kind: policy.Container, Name: "shell", Addresses: []policy.Address{{VNI: 2, Addr: addr("10.0.0.5"), Task: "hand"}}},
		{ID: "removed", Addresses: []policy.Address{{VNI: 2, Addr: addr("10.0.0.4"), Task: "r2"}}},
		{ID: "web", Kind: policy.Service, Name: "shop_web", Stack: "shop", Policy: closedTo(proxy).WithRoutes([]uint16{8080}), Addresses: []policy.Address{
			{VNI: 1, Addr: addr("10.255.0.3"), Task: "w1", Local: true}, {VNI: 2, Addr: addr("10.0.0.3"), Task: "w1", Local: true}, {VNI: 2, Addr: addr("10.0.0.2")},
		}},
	}
	if len(got) != len(want) {
		t.Fatalf("got %d workloads, want %d", len(got), len(want))
	}
	for i := range want {
		if !reflect.DeepEqual(got[i], want[i]) {
			t.Errorf("got %+v, want %+v", got[i], want[i])
		}
	}
}
