// Package policytest generates random policies for tests that compare a policy.Filter with policy.Decide.
package policytest

import (
	"math/rand/v2"
	"net/netip"

	"github.com/meshd/meshd/overlay/policy"
)

// World is what random rules are about.
type World struct {
	Rand *rand.Rand
	// Peers are services, stacks, containers, devices and DNS names.
	Peers []policy.Peer
	// Addrs are the addresses around which ranges lie.
	Addrs []netip.Addr
	// Ports are those at which ranges of ports begin and end.
	Ports []uint16
}

// Pick returns a random element.
func Pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// Policy returns a random policy.
func (w World) Policy() policy.Policy {
	switch w.Rand.IntN(6) {
	case 0:
		return policy.Policy{}
	case 1:
		return policy.Policy{From: w.side(true)}
	case 2:
		return policy.Policy{To: w.side(false)}
	}
	return policy.Policy{From: w.side(true), To: w.side(false), Audit: w.Rand.IntN(3) == 0}
}

// Restricted returns a few ranges, which may contain each other.
func (w World) Restricted() (ranges []netip.Prefix) {
	for range w.Rand.IntN(4) {
		ranges = append(ranges, w.prefix())
	}
	return ranges
}

func (w World) side(inbound bool) policy.Side {
	s := policy.Side{Closed: true}
	for range w.Rand.IntN(14) {
		if p := w.peer(); inbound && p.Kind != policy.Name || !inbound && p.Kind != policy.Proxy {
			s.Rules = append(s.Rules, policy.Rule{Peer: p, Ports: w.ports()})
		}
	}
	return s
}

func (w World) peer() policy.Peer {
	switch w.Rand.IntN(6) {
	case 0:
		return policy.Peer{Kind: Pick(w.Rand, policy.Any, policy.Node, policy.Outside, policy.Proxy)}
	case 1, 2:
		return policy.Peer{Kind: policy.Range, Range: w.prefix()}
	}
	return Pick(w.Rand, w.Peers...)
}

func (w World) prefix() netip.Prefix {
	a := Pick(w.Rand, w.Addrs...)
	return netip.PrefixFrom(a, a.BitLen()-Pick(w.Rand, 0, 0, 1, 7, 7, 10, a.BitLen())).Masked()
}

func (w World) ports() policy.Ports {
	p := policy.Ports{Protocol: Pick(w.Rand, 0, policy.ICMP, policy.TCP, policy.TCP, policy.UDP, policy.UDP)}
	if p.Protocol == policy.TCP || p.Protocol == policy.UDP {
		a, b := Pick(w.Rand, w.Ports...), Pick(w.Rand, w.Ports...)
		p.First, p.Last = min(a, b), max(a, b)
	}
	return p
}
