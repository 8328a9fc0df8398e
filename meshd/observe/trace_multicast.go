package observe

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/wellknown"
)

// toGroup follows multicast or broadcast on each of the container's networks that carry it. It returns false for other destinations.
func (t *tracer) toGroup(addr netip.Addr) bool {
	group, carried := wellknown.IsGroup(addr), false
	for _, own := range t.from.addrs {
		if !slices.ContainsFunc(own.network.Subnets, func(s protocol.Subnet) bool { return s.Prefix.Contains(own.addr) && wellknown.IsGroup(addr, s.Prefix) }) {
			continue
		}
		group = true
		if own.addr.Is4() == addr.Is4() && protocol.HasMulticast(own.network.Options) {
			carried = true
			t.toMembers(own)
		}
	}
	if group && !carried {
		t.broken("multicast", "use a network that was created with --opt "+protocol.OptionMulticast+"=true",
			"%s is multicast or broadcast, and no network of %s carries it: such packets are dropped (multicast)", addr, t.from.name)
	}
	return group
}

// toMembers says which other containers of a network get a copy.
func (t *tracer) toMembers(own networkAddr) {
	var reached, refused []string
	for _, e := range own.network.Endpoints {
		switch i := slices.IndexFunc(e.Addrs, func(a netip.Addr) bool { return a.Is4() == own.addr.Is4() }); {
		case i < 0 || e.Addrs[i] == own.addr:
		case t.getsCopy(own, e.Addrs[i]):
			reached = append(reached, e.Name)
		default:
			refused = append(refused, e.Name)
		}
	}
	if len(refused) > 0 {
		t.broken("policy", "trace ADDRESS:PORT/udp, and allow that port in "+label.AllowTo+" and "+label.AllowFrom,
			"the rules drop the copies for %s (multicast-policy)", someOf(refused))
	}
	if len(reached) == 0 {
		t.broken("multicast", "", "no other container on network %s gets a copy", own.network.Name)
		return
	}
	t.ok("multicast", "network %s copies the packet to %s", own.network.Name, someOf(reached))
	t.trace.Reaches = true
}

// getsCopy applies network policy. A port is one of UDP, since TCP has no multicast.
func (t *tracer) getsCopy(own networkAddr, to netip.Addr) bool {
	transport := policy.UDP
	if t.protocol == policy.ICMP {
		transport = policy.ICMP
	}
	source, destination := t.policy.Ends(policy.Connection{VNI: own.network.VNI, Source: netip.AddrPortFrom(own.addr, 0), Destination: netip.AddrPortFrom(to, 0)})
	return policy.Decide(source, destination, transport, t.port, nil).Verdict() != policy.Refused
}

// someOf sorts names, and lists the first ones.
func someOf(names []string) string {
	if slices.Sort(names); len(names) > maxTraced {
		return strings.Join(names[:maxTraced], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
