package plan

import (
	"net/netip"
	"strings"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/overlay/policy/lookups"
)

// assembleLookups returns how the node's tasks resolve outside names.
func assembleLookups(in Input, resolver dns.State) []lookups.Task {
	ingress := ""
	for _, n := range in.Networks {
		if n.Ingress {
			ingress = n.ID
		}
	}
	var tasks []lookups.Task
	for _, a := range in.Tasks {
		t := lookups.Task{ID: a.Task.ID}
		for _, at := range a.Task.NetworksAttachments {
			for _, p := range at.Addresses {
				if at.Network.ID == ingress {
					t.Clients, t.AsksEngine = append(t.Clients, p.Addr()), resolver.Clients[p.Addr()].Decline
				}
			}
		}
		if spec := a.Task.Spec.ContainerSpec; spec != nil {
			t.Hosts = hostsOf(spec.Hosts)
			if spec.DNSConfig != nil {
				t.Search = spec.DNSConfig.Search
			}
		}
		tasks = append(tasks, t)
	}
	return tasks
}

// hostsOf returns the addresses in lines of hosts(5), by name.
func hostsOf(lines []string) map[string][]netip.Addr {
	if len(lines) == 0 {
		return nil
	}
	hosts := map[string][]netip.Addr{}
	for _, line := range lines {
		fields := strings.Fields(line)
		for i := 1; i < len(fields); i++ {
			if addr, err := netip.ParseAddr(fields[0]); err == nil { // only the engine knows host-gateway
				name := lookups.Canonical(fields[i])
				hosts[name] = append(hosts[name], addr.Unmap().WithZone(""))
			}
		}
	}
	return hosts
}
