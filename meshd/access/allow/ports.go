package allow

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/store"
)

// grantFor returns the narrowest grant for a port of a service with these labels.
func grantFor(p swarm.PortConfig, labels map[string]string) store.PortGrant {
	if p.PublishedPort == 0 {
		return store.PortGrant{Loopback: publish.AllOnLoopback(labels)}
	}
	list, _ := publish.List(labels, p.PublishedPort)
	protocol := cmp.Or(p.Protocol, network.TCP)
	return store.PortGrant{Protocol: protocol, First: p.PublishedPort, Last: p.PublishedPort, Loopback: publish.OnLoopback(list)}
}

// takesSites reports whether a grant has a port on which the HTTP proxy serves visitors.
func takesSites(g store.PortGrant) bool {
	has := func(protocol network.IPProtocol, n uint32) bool {
		return g.Protocol == protocol && g.First <= n && n <= g.Last
	}
	return !g.Loopback && (has(network.TCP, 80) || has(network.TCP, 443) || has(network.UDP, 443))
}

func (c *check) ports(s *swarm.ServiceSpec) {
	if s.EndpointSpec == nil || len(s.EndpointSpec.Ports) == 0 {
		return
	}
	var missing []store.PortGrant
	granted := c.granted.PortGrants()
	for _, p := range s.EndpointSpec.Ports {
		want := grantFor(p, s.Labels)
		switch {
		case slices.ContainsFunc(granted, func(g store.PortGrant) bool {
			return (want.Loopback || !g.Loopback) && (g.Overlaps(want) || g.Last+want.Last == 0)
		}):
		case takesSites(want):
			c.refuse("Ports: port %d serves the sites of all stacks: replace it with the labels %s=NAME and %s=%d, and ask for --host NAME",
				want.First, label.HTTPHost, label.HTTPPort, p.TargetPort)
		default:
			missing = append(missing, want)
		}
	}
	slices.SortFunc(missing, func(a, b store.PortGrant) int {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.First, b.First))
	})
	for len(missing) > 0 {
		run := missing[0]
		continues := func(g store.PortGrant) bool {
			return g.Protocol == run.Protocol && g.Loopback == run.Loopback && g.First <= run.Last+1
		}
		for len(missing) > 0 && continues(missing[0]) {
			run.Last, missing = missing[0].Last, missing[1:]
		}
		c.ungranted("Ports", "port", strings.TrimSuffix(run.String(), "/tcp"))
	}
}
