package plan

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
)

func TestLookups(t *testing.T) {
	on := func(network, addr string) swarm.NetworkAttachment {
		return swarm.NetworkAttachment{Network: swarm.Network{ID: network}, Addresses: []netip.Prefix{netip.MustParsePrefix(addr)}}
	}
	task := swarm.Task{ID: "task", NetworksAttachments: []swarm.NetworkAttachment{on("ingress", "10.255.0.2/16"), on("back", "10.0.0.2/24")}}
	task.Spec.ContainerSpec = &swarm.ContainerSpec{
		Hosts:     []string{"192.0.2.1 A.test. b.test", "2001:db8::1 a.test", "host-gateway c.test", ""},
		DNSConfig: &swarm.DNSConfig{Search: []string{"corp.test"}, Nameservers: []netip.Addr{netip.IPv6Loopback()}},
	}
	out := Compile(Input{Networks: []protocol.Network{{ID: "ingress", Ingress: true}, {ID: "back"}}, Tasks: []protocol.Assignment{{Task: task}}})
	want := "[{task [10.255.0.2] map[a.test:[192.0.2.1 2001:db8::1] b.test:[192.0.2.1]] [corp.test] true}]"
	if got := fmt.Sprint(out.Lookups); got != want {
		t.Errorf("lookups: %s, want %s", got, want)
	}
}
