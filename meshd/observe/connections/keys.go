package connections

import (
	"net/netip"
	"strings"

	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/enforce"
)

// Nameable reports whether a rule can name exactly this peer. Tasks can ask for any DNS name, also one with a comma or a star.
func Nameable(p policy.Peer) bool {
	rules, err := policy.ParseTo(p.String())
	return err == nil && len(rules) == 1 && rules[0] == policy.Rule{Peer: p} && !strings.Contains(p.Name, "*")
}

func workloadPeer(w *policy.Workload) policy.Peer {
	return policy.Peer{Kind: w.Kind, Name: w.Name[:min(len(w.Name), maxText)]}
}

func addressPeer(a netip.Addr) policy.Peer {
	return policy.Peer{Kind: policy.Range, Range: netip.PrefixFrom(a, a.BitLen())}
}

// peersOf returns the best names for an end. Only an address with several DNS names has more than one.
func peersOf(e policy.End) (peers []policy.Peer) {
	for _, name := range e.Names {
		if p := (policy.Peer{Kind: policy.Name, Name: name}); Nameable(p) {
			peers = append(peers, p)
		}
	}
	switch {
	case e.Workload != nil:
		return []policy.Peer{workloadPeer(e.Workload)}
	case len(peers) > 0:
		return peers
	case e.Node:
		return []policy.Peer{{Kind: policy.Node}}
	}
	return []policy.Peer{addressPeer(e.Addr)}
}

// PeerOf returns the best name for an end.
func PeerOf(e policy.End) policy.Peer { return peersOf(e)[0] }

func keyOf(s enforce.Seen) Key {
	k := Key{From: PeerOf(s.From), To: PeerOf(s.To), Protocol: s.Protocol, Refused: s.Refused, Reason: reasonOf(s)}
	if s.Protocol == policy.TCP || s.Protocol == policy.UDP {
		k.Port = s.Destination.Port()
	}
	return k
}

func reasonOf(s enforce.Seen) Reason {
	verdict := policy.Audited
	if s.Refused {
		verdict = policy.Refused
	}
	source, destination := s.Decision.Source.Verdict == verdict, s.Decision.Destination.Verdict == verdict
	switch {
	case source && s.Decision.Source.Restricted.IsValid():
		return ByRestriction
	case source && destination:
		return ByBoth
	case source:
		return BySource
	case destination:
		return ByDestination
	case s.Refused:
		return ByChange
	}
	return ""
}

// countsAsDenied reports whether this end counts a connection. Both ends see one that passes in audit mode; the first that objects counts it.
func countsAsDenied(s enforce.Seen) bool {
	source := s.Decision.Source.Verdict == policy.Audited
	if s.Inbound {
		return s.Refused || !source && s.Decision.Destination.Verdict == policy.Audited
	}
	return s.Refused || source
}

func audited(w *policy.Workload) bool { return w != nil && w.Kind == policy.Service && w.Policy.Audit }

// learnedKeys returns what the rules of a service in audit mode need to allow a connection.
func learnedKeys(s enforce.Seen) (keys []Key) {
	known := func(e policy.End) bool { return e.External || e.Workload != nil }
	if !audited(s.From.Workload) && !audited(s.To.Workload) || !known(s.From) || !known(s.To) {
		return nil
	}
	k := keyOf(s)
	if !s.Refused {
		k.Reason = ""
	}
	if s.From.External {
		k.From = visitor(s)
	}
	destinations := peersOf(s.To)
	if rule := s.Decision.Source.Rule; rule != nil && rule.Peer.Kind == policy.Range { // it may be restricted, which no name opens
		destinations = append(destinations, addressPeer(s.To.Addr))
	}
	for _, k.To = range destinations {
		keys = append(keys, k)
	}
	return keys
}

// visitor names a client from outside. All of them share one entry, unless a rule tells them apart.
func visitor(s enforce.Seen) policy.Peer {
	switch rule := s.Decision.Destination.Rule; {
	case rule != nil && rule.Peer.Kind != policy.Any:
		return rule.Peer
	case s.From.Node:
		return policy.Peer{Kind: policy.Node}
	}
	return policy.Peer{Kind: policy.Outside}
}
