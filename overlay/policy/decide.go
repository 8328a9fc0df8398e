package policy

import (
	"net/netip"
	"slices"
)

// End is what is known about one end of a connection.
type End struct {
	Addr netip.Addr
	// Workload is nil for the far end on the ingress network, and for an address that nobody is known to have.
	Workload *Workload
	// External marks the far end on the ingress network. Node says that it is a node, see the Kind of that name.
	External, Node bool
	// Names are the DNS names for which the other end got this address.
	Names []string

	visitorPorts []Ports
}

// PortsAt returns the ports that a rule for a DNS name opens at a destination. The owner of a name can point it at a node, so there a rule
// without ports opens only those for visitors.
func (r Rule) PortsAt(destination End) []Ports {
	if destination.Node && r.Ports == (Ports{}) && len(destination.visitorPorts) > 0 {
		return destination.visitorPorts
	}
	return []Ports{r.Ports}
}

// Verdict is what happens to a new connection. Later constants are stricter.
type Verdict uint8

// The verdicts.
const (
	Allowed Verdict = iota
	// Audited connections pass only because of audit mode.
	Audited
	Refused
)

// Judgement is the verdict of one end.
type Judgement struct {
	Verdict Verdict
	// Rule is the first that allows the connection, if there is one.
	Rule *Rule
	// Restricted is set if such a range is the reason for a refusal.
	Restricted netip.Prefix
}

// Decision has the judgements of both ends.
type Decision struct{ Source, Destination Judgement }

// Verdict returns the stricter verdict, since both ends must agree.
func (d Decision) Verdict() Verdict { return max(d.Source.Verdict, d.Destination.Verdict) }

// Decide decides about a new connection to a port of the destination. Restricted ranges also hold in audit mode.
//
// Filters do not apply it to responses, related ICMP errors, and queries to the node's resolver, which always pass.
func Decide(source, destination End, protocol Protocol, port uint16, restricted []netip.Prefix) Decision {
	var d Decision
	if w := source.Workload; w != nil {
		r := request{peer: destination, protocol: protocol, port: port}
		if within := narrowest(restricted, destination.Addr); destination.External && within.IsValid() {
			d.Source = r.judgeRestricted(w.Policy.To, within)
		} else {
			d.Source = r.judge(w.Policy.To, w.Policy.Audit)
		}
	}
	if w := destination.Workload; w != nil {
		r := request{peer: source, protocol: protocol, port: port, inbound: true}
		d.Destination = r.judge(w.Policy.From, w.Policy.Audit)
	}
	return d
}

// narrowest returns the longest prefix that contains an address, or the zero value.
func narrowest(prefixes []netip.Prefix, addr netip.Addr) netip.Prefix {
	var found netip.Prefix
	for _, p := range prefixes {
		if p.Contains(addr) && p.Bits() > found.Bits() {
			found = p
		}
	}
	return found
}

// request is a new connection, seen from one of its ends.
type request struct {
	peer     End
	protocol Protocol
	port     uint16
	inbound  bool
}

func (r request) judge(side Side, audit bool) Judgement {
	switch i := slices.IndexFunc(side.Rules, r.matches); {
	case i >= 0:
		return Judgement{Rule: &side.Rules[i]}
	case !side.Closed:
		return Judgement{}
	case audit:
		return Judgement{Verdict: Audited}
	}
	return Judgement{Verdict: Refused}
}

// judgeRestricted accepts no wider range, and no DNS name: whoever owns a name can point it anywhere.
func (r request) judgeRestricted(side Side, within netip.Prefix) Judgement {
	for i, rule := range side.Rules {
		if rule.Peer.Kind == Range && rule.Peer.Range.Bits() >= within.Bits() && r.matches(rule) {
			return Judgement{Rule: &side.Rules[i]}
		}
	}
	return Judgement{Verdict: Refused, Restricted: within}
}

func (r request) matches(rule Rule) bool {
	if !rule.Ports.Contains(r.protocol, r.port) {
		return false
	}
	p, end := rule.Peer, r.peer
	switch p.Kind {
	case Any:
		return true
	case Service, Container, Device:
		return end.Workload != nil && end.Workload.Kind == p.Kind && end.Workload.Name == p.Name
	case Stack:
		return end.Workload != nil && end.Workload.Stack == p.Name
	case Range:
		return end.External && p.Range.Contains(end.Addr)
	case Name:
		return end.External && slices.ContainsFunc(end.Names, p.MatchesName) &&
			slices.ContainsFunc(rule.PortsAt(end), func(open Ports) bool { return open.Contains(r.protocol, r.port) })
	case Node, Proxy:
		return end.Node
	case Outside:
		return end.External && (r.inbound || !end.Node)
	}
	return false
}
