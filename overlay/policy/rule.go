package policy

import (
	"net/netip"
	"slices"
	"strings"
)

// Kind is a kind of peer.
type Kind string

// The kinds of peers. Services, stacks, containers and devices match only on overlay networks. The others except Any match only on the
// ingress network, which leads to the node and the outside.
const (
	Any       Kind = "any"
	Service   Kind = "service"
	Stack     Kind = "stack"
	Container Kind = "container"
	Device    Kind = "device"
	Range     Kind = "range"
	// Name is a DNS name, or with "*." all names below one. It matches the addresses that a workload got for it.
	Name Kind = "name"
	// Node is an address of any node. As a source, that includes tasks that call a published port, since they are masqueraded.
	Node Kind = "node"
	// Outside as a source is every client. As a destination it is every address that no node has.
	Outside Kind = "outside"
	// Proxy is the HTTP proxy. It matches like Node, so in a State its rules have the ports of the service's routes.
	Proxy Kind = "http-proxy"
)

// Named reports whether peers of this kind are workloads on overlay networks.
func (k Kind) Named() bool { return k == Service || k == Stack || k == Container || k == Device }

// Peer is the other end of the connections that a rule allows.
type Peer struct {
	Kind Kind
	// Name is set for services, stacks, containers and DNS names. In a State, the name of a service includes its stack.
	Name  string       `json:",omitempty"`
	Range netip.Prefix `json:",omitzero"`
}

// MatchesName reports whether the peer stands for a DNS name, which is in lower case and has no trailing dot.
func (p Peer) MatchesName(name string) bool {
	if p.Kind != Name {
		return false
	}
	if suffix, wildcard := strings.CutPrefix(p.Name, "*"); wildcard {
		return strings.HasSuffix(name, suffix)
	}
	return name == p.Name
}

// Protocol is the number of an IP protocol.
type Protocol uint8

// The protocols that rules can name. ICMP also stands for ICMPv6.
const (
	ICMP Protocol = 1
	TCP  Protocol = 6
	UDP  Protocol = 17
)

// Ports is a range of destination ports, which ICMP does not have. The zero value is all ports of all protocols.
type Ports struct {
	Protocol    Protocol `json:",omitempty"`
	First, Last uint16   `json:",omitempty"`
}

// Contains reports whether a destination port is in the range.
func (p Ports) Contains(protocol Protocol, port uint16) bool {
	return p.Protocol == 0 || p.Protocol == protocol && (protocol == ICMP || p.First <= port && port <= p.Last)
}

// Rule allows connections from or to a peer.
type Rule struct {
	Peer  Peer
	Ports Ports `json:",omitzero"`
	// Implied says that the rule is in no label, but follows from a published port or a route.
	Implied bool `json:",omitempty"`
}

// Side is the policy of a workload for one direction.
type Side struct {
	// Closed says that only the rules allow connections. The zero value allows all.
	Closed bool   `json:",omitempty"`
	Rules  []Rule `json:",omitempty"`
}

// NamesVisitors reports whether a rule says which clients outside of the cluster may use a port.
func (s Side) NamesVisitors(protocol Protocol, port uint16) bool {
	return slices.ContainsFunc(s.Rules, func(r Rule) bool {
		return (r.Peer.Kind == Outside || r.Peer.Kind == Range || r.Peer.Kind == Any) && r.Ports.Contains(protocol, port)
	})
}

// Policy says who may connect to a workload, and where it may connect.
type Policy struct {
	From Side `json:",omitzero"`
	To   Side `json:",omitzero"`
	// Audit records the workload's connections, and lets those pass that its sides would refuse. Both sides are closed then.
	Audit bool `json:",omitempty"`
}

// Closed reports whether a side is closed. Otherwise the policy allows everything.
func (p Policy) Closed() bool { return p.From.Closed || p.To.Closed }

// Equal reports whether two policies are the same.
func (p Policy) Equal(q Policy) bool {
	return p.Audit == q.Audit && p.From.equal(q.From) && p.To.equal(q.To)
}

func (s Side) equal(t Side) bool { return s.Closed == t.Closed && slices.Equal(s.Rules, t.Rules) }

// RoutePorts stands for the ports of a service's routes in a rule for Proxy. They may depend on the image, so the node fills them in.
// Until then the rule has only port zero.
func RoutePorts() Ports { return Ports{Protocol: TCP} }

// WithRoutes returns the policy with the given TCP ports instead of RoutePorts.
//
// A node with several addresses may call from one that other nodes do not know. So a port is open to all addresses unless it has a rule
// for visitors: it is not published then, and only processes of nodes can reach it.
func (p Policy) WithRoutes(ports []uint16) Policy {
	i := slices.IndexFunc(p.From.Rules, func(r Rule) bool { return r.Peer.Kind == Proxy && r.Ports == RoutePorts() })
	if i < 0 {
		return p
	}
	routes := slices.Repeat(p.From.Rules[i:i+1], len(ports))
	for j, port := range ports {
		routes[j].Ports = Ports{TCP, port, port}
		if !p.From.NamesVisitors(TCP, port) {
			routes = append(routes, Rule{Peer: Peer{Kind: Outside}, Ports: routes[j].Ports, Implied: true})
		}
	}
	p.From.Rules = slices.Concat(p.From.Rules[:i], routes, p.From.Rules[i+1:])
	return p
}
