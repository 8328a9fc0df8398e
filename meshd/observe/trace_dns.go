package observe

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/meshd/meshd/internal/phrase"
)

// maxTraced is the maximum number of addresses that a trace follows.
const maxTraced = 16

// resolve returns the addresses that a name resolves to in the container.
func (t *tracer) resolve(host string) []netip.Addr {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr.Unmap()}
	}
	if addrs, found := t.resolveByHosts(host); found {
		return addrs
	}
	client, mesh := t.resolverClient()
	if !mesh {
		t.broken("name", "only tasks use meshd's resolver; other containers use the engine's", "%s is not on the ingress network, from which the resolver takes queries", t.from.name)
		return nil
	}
	answer := t.o.Resolver.Lookup(client, host)
	switch {
	case !answer.Client:
		t.broken("name", "meshctl net check shows whether the resolver has the newest state", "the resolver does not know %s and refuses its queries", client)
	case answer.Known && len(answer.Addrs) == 0:
		t.broken("name", "docker service ps "+host+" shows why no task is running", "%s is known, but has no running task", host)
	case answer.Known:
		t.ok("name", "%s is %s for %s", host, phrase.List(answer.Addrs), client)
		if len(answer.Addrs) > maxTraced {
			t.ok("name", "only the first %d addresses are followed", maxTraced)
		}
		return answer.Addrs[:min(len(answer.Addrs), maxTraced)]
	default:
		return t.resolveElsewhere(host, answer.Upstreams, answer.Isolated)
	}
	return nil
}

// resolveElsewhere handles a name that is on none of the container's networks: the name of a node, a name on another network, or a
// name outside of the cluster.
func (t *tracer) resolveElsewhere(host string, upstreams []netip.AddrPort, isolated bool) []netip.Addr {
	for _, n := range t.view.Nodes {
		if n.ID == host || n.Hostname == host {
			t.ok("name", "%s is the node at %s", host, n.DataAddr)
			return []netip.Addr{n.DataAddr}
		}
	}
	for _, n := range t.view.Networks {
		if _, ok := t.view.Desired.DNS.Zones[n.ID].Names[strings.ToLower(host)]; ok {
			t.broken("name", fmt.Sprintf("docker service update --network-add %s gives the container's service that network", n.Name),
				"%s is a name on network %s, which %s is not on", host, n.Name, t.from.name)
			return nil
		}
	}
	if isolated {
		t.broken("name", "docker service ls shows the services; both must be on one network",
			"%s is unknown on the networks of %s, which are internal: the query is not forwarded", host, t.from.name)
		return nil
	}
	if addrs, handled := t.resolveByPolicy(host); handled {
		return addrs
	}
	t.broken("name", "docker service ls shows the services; both must be on one network", "%s is unknown on the networks of %s; the query is forwarded to %v", host, t.from.name, upstreams)
	return nil
}

// resolverClient returns the address that the container's queries come from.
func (t *tracer) resolverClient() (netip.Addr, bool) {
	for _, p := range t.from.addrs {
		if p.network.Ingress {
			return p.addr, true
		}
	}
	return netip.Addr{}, false
}
