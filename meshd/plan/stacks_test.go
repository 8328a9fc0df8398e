package plan

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// Two stacks and a service without a stack share a network, and each stack has a network of its own. All of them have a
// service db.
func TestOwnStackHasPrecedence(t *testing.T) {
	service := func(stack, name, vip string) protocol.Service {
		s := protocol.Service{ID: stack + name, Name: name}
		if vip != "" {
			s.VIPs = []netip.Addr{addr(vip)}
		}
		if stack != "" {
			s.Name, s.Aliases, s.Labels = stack+"_"+name, []string{name}, map[string]string{store.StackLabel: stack}
		}
		return s
	}
	network := func(id string, services ...protocol.Service) protocol.Network {
		return protocol.Network{ID: id, Name: id, VNI: 5000, Services: services}
	}
	task := func(stack, from string, networks ...string) protocol.Assignment {
		a := protocol.Assignment{ServiceName: "any", Task: swarm.Task{ID: from, Slot: 1}}
		a.Task.Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{store.StackLabel: stack}}
		for _, id := range append([]string{"mesh"}, networks...) {
			a.Task.NetworksAttachments = append(a.Task.NetworksAttachments, swarm.NetworkAttachment{
				Network: swarm.Network{ID: id}, Addresses: []netip.Prefix{netip.PrefixFrom(addr(from), 24)},
			})
		}
		return a
	}
	in := fixture()
	in.Networks = []protocol.Network{
		in.Networks[0],
		network("shared", service("shop", "db", "10.0.1.1"), service("blog", "db", "10.0.1.2"), service("", "db", "10.0.1.3"),
			service("blog", "web", "10.0.1.4"), service("blog", "cache", "10.0.1.5"), service("shop", "cache", "")),
		network("shop", service("shop", "web", "10.0.1.6")),
	}
	in.Tasks = []protocol.Assignment{
		task("shop", "10.255.0.1", "shared", "shop"), task("blog", "10.255.0.2", "shared"), task("", "10.255.0.3", "shared"), task("other", "10.255.0.4", "shared"),
	}
	s := dns.New(dns.Config{})
	s.Set(Compile(in).DNS)
	for _, c := range []struct{ from, name, want string }{
		{"10.255.0.1", "db", "[10.0.1.1]"},
		{"10.255.0.1", "db.shared", "[10.0.1.1]"},
		{"10.255.0.1", "blog_db", "[10.0.1.2]"},
		{"10.255.0.1", "web", "[10.0.1.6]"}, // on its second network
		{"10.255.0.1", "cache", "[]"},       // its own service has no task, and another stack's must not replace it
		{"10.255.0.2", "db", "[10.0.1.2]"},
		{"10.255.0.2", "shop_db", "[10.0.1.1]"},
		{"10.255.0.2", "web", "[10.0.1.4]"},
		{"10.255.0.3", "db", "[10.0.1.2 10.0.1.3 10.0.1.1]"},
		{"10.255.0.4", "db", "[10.0.1.2 10.0.1.3 10.0.1.1]"},
	} {
		if got := fmt.Sprint(s.Lookup(addr(c.from), c.name).Addrs); got != c.want {
			t.Errorf("%s resolves %s to %s, want %s", c.from, c.name, got, c.want)
		}
	}
	if d := s.Differences(Compile(in).DNS); len(d) > 0 {
		t.Errorf("differences %v", d)
	}
}
