package observe

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

// permitted adds the steps of network policy for a connection from the container, and reports whether it passes.
func (t *tracer) permitted(vni uint32, from, to netip.Addr) bool {
	source, destination := t.policy.Ends(policy.Connection{VNI: vni, Source: netip.AddrPortFrom(from, 0), Destination: netip.AddrPortFrom(to, 0)})
	if source.Workload != nil && destination.External {
		destination.Names = t.o.Policy.Names(source.Workload, to)
	}
	return t.judge(source, destination, t.port)
}

// passesMetadata adds a step for a connection to a restricted metadata service, and reports whether it passes.
func (t *tracer) passesMetadata(from, to netip.Addr) bool {
	if !t.view.Settings.RestrictsMetadata || !policy.IsMetadata(to) {
		return true
	}
	own := policyOf(policy.End{Workload: t.policy.Owner(t.policy.State.IngressVNI, from)}).To
	switch {
	case policy.HasPort(policy.MetadataOpenPorts(), cmp.Or(t.protocol, policy.TCP), t.port):
		t.ok("policy", "%s is the cloud's metadata service, where DNS and time are open", to)
	case slices.Contains(own.Metadata(), to):
		t.ok("policy", "%s is the cloud's metadata service, and %s has it", to, label.AllowTo)
	default:
		t.broken("policy", fmt.Sprintf("give %s the label %s=%s", cmp.Or(t.from.service, t.from.name), label.AllowTo, own.With(to)),
			"%s is the cloud's metadata service, which is restricted: the connection is refused", to)
		return false
	}
	return true
}

// admitted is like permitted for the service behind a published port. The container arrives there as a visitor: with its own
// address if it calls its own node, and else with that node's.
func (t *tracer) admitted(ingress protocol.Network, port ipvs.Service, ownNode bool) bool {
	visitor := policy.End{External: true, Node: !ownNode, Addr: t.view.node(t.view.Self).DataAddr}
	if ownNode {
		visitor.Addr, _ = t.resolverClient()
	}
	name := t.nameOf(port) // services may have the same port on different addresses
	for _, s := range ingress.Services {
		for _, p := range s.Ports {
			if s.Name == name && p.PublishedPort == uint32(port.Port) && string(p.Protocol) == protocolName(port.Protocol) {
				return t.judge(visitor, policy.End{Workload: &policy.Workload{Kind: policy.Service, Name: s.Name, Policy: s.Policy}}, uint16(p.TargetPort))
			}
		}
	}
	return true
}

// resolveByPolicy handles an outside name for a container with rules. It reports whether they say anything about the name.
func (t *tracer) resolveByPolicy(host string) (addrs []netip.Addr, handled bool) {
	client, _ := t.resolverClient()
	w := t.policy.Owner(t.policy.State.IngressVNI, client)
	if w == nil || !w.Policy.To.Closed {
		return nil, false
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	if allowed, limited := t.o.Policy.Allows(client, name); limited && !allowed {
		t.broken("policy", fmt.Sprintf("if it is an outside name, add it to %s of %s", label.AllowTo, w.Name),
			"%s is unknown on the networks of %s, and no rule in %s has it: the lookup is refused", host, w.Name, label.AllowTo)
		return nil, true
	}
	addrs = t.o.Policy.Addrs(client, name)
	if len(addrs) > 0 {
		t.ok("name", "%s was %s when the container asked", host, phrase.List(addrs))
		return addrs[:min(len(addrs), maxTraced)], true
	}
	if !slices.ContainsFunc(w.Policy.To.Rules, func(r policy.Rule) bool { return r.Peer.MatchesName(name) }) {
		return nil, false
	}
	t.unseen("name", "%s is an outside name for which the container has no address yet: only the rules are checked", host)
	t.trace.Reaches = t.judge(policy.End{Workload: w}, policy.End{External: true, Names: []string{name}}, t.port)
	return nil, true
}

// judge adds a step for each end that has rules, and reports whether the connection passes.
func (t *tracer) judge(source, destination policy.End, port uint16) bool {
	decide := func(p policy.Ports) policy.Decision {
		return policy.Decide(source, destination, p.Protocol, p.First, t.policy.State.Restricted)
	}
	ports := policy.Ports{Protocol: t.protocol, First: port, Last: port}
	if t.protocol == 0 && decide(ports).Verdict() != policy.Allowed {
		// If two ranges have a port in common, one of them begins with such a port.
		rules := slices.Concat(policyOf(source).To.Rules, policyOf(destination).From.Rules)
		if i := slices.IndexFunc(rules, func(r policy.Rule) bool { return decide(r.Ports).Verdict() == policy.Allowed }); i >= 0 {
			ports = rules[i].Ports
			t.ok("policy", "only some ports are allowed: add :PORT to the destination to check one")
		}
	}
	d := decide(ports)
	if d.Source.Restricted.IsValid() {
		missing := policy.Rule{Peer: connections.PeerOf(policy.End{Addr: destination.Addr}), Ports: ports}
		t.broken("policy", fmt.Sprintf("add %s to %s of %s", missing, label.AllowTo, source.Workload.Name),
			"%s is in the restricted range %s: the connection is refused", destination.Addr, d.Source.Restricted)
		return false
	}
	t.judgement(d.Source, label.AllowTo, source.Workload, policy.Rule{Peer: connections.PeerOf(destination), Ports: ports})
	t.judgement(d.Destination, label.AllowFrom, destination.Workload, policy.Rule{Peer: connections.PeerOf(source), Ports: ports})
	return d.Verdict() != policy.Refused
}

func policyOf(e policy.End) policy.Policy { return cmp.Or(e.Workload, &policy.Workload{}).Policy }

// judgement describes the verdict of one end. missing is the rule that would allow the connection.
func (t *tracer) judgement(j policy.Judgement, list string, w *policy.Workload, missing policy.Rule) {
	switch {
	case j.Rule != nil && j.Rule.Implied:
		t.ok("policy", "%s allows it by the implied rule %s", w.Name, j.Rule)
	case j.Rule != nil:
		t.ok("policy", "%s of %s allows it by the rule %s", list, w.Name, j.Rule)
	case j.Verdict == policy.Audited:
		t.ok("policy", "%s of %s has no rule for %s: it passes only in audit mode", list, w.Name, missing)
	case j.Verdict == policy.Refused:
		t.broken("policy", fmt.Sprintf("add %s to %s of %s", missing, list, w.Name), "%s of %s has no rule for it: the connection is refused", list, w.Name)
	}
}
