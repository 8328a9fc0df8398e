package audit

import (
	"slices"

	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// keepRules adds the present rules of a service that enforces them, since nothing records what they allow. closing has the services
// that leave audit mode. Their connections are known, and replace the rules that spare has written for them.
func (d *ruleSet) keepRules(closing []policy.Peer, entries []connections.Entry) {
	p := d.subject.Policy(d.view)
	from, _ := policy.ParseFrom(d.subject.Labels[label.AllowFrom]) // invalid entries allow nothing
	to, _ := policy.ParseTo(d.subject.Labels[label.AllowTo])
	d.from, d.to = append(d.from, slices.DeleteFunc(from, forVisitors)...), to
	if !p.From.Closed {
		d.from = []policy.Rule{{Peer: policy.Peer{Kind: policy.Any}}}
	}
	if !p.To.Closed {
		d.to = []policy.Rule{{Peer: policy.Peer{Kind: policy.Any}}}
	}
	for _, peer := range closing {
		wide := func(r policy.Rule) bool {
			return r.Peer.Kind == policy.Service && r.Ports == policy.Ports{} && d.includes(r.Peer, peer)
		}
		inbound, outbound := slices.ContainsFunc(d.from, wide), slices.ContainsFunc(d.to, wide)
		d.from, d.to = slices.DeleteFunc(d.from, wide), slices.DeleteFunc(d.to, wide)
		for _, e := range entries {
			if !e.Refused && (inbound && e.From == peer && e.To == d.self || outbound && e.From == d.self && e.To == peer) {
				d.add(e.Key)
			}
		}
	}
}

// addRefused allows a connection that was refused, and says so. Anybody can be refused as a visitor, so that opens nothing.
func (d *ruleSet) addRefused(k connections.Key) {
	before, why := len(d.from)+len(d.to), ""
	switch {
	case !k.From.Kind.Named():
		k.From, why = policy.Peer{Kind: policy.Outside}, "write rules for visitors yourself"
	case k.Reason == connections.ByRestriction, k.Reason == connections.ByChange && k.To.Kind == policy.Range, k.Folded, !exact(k):
		why = string(k.Reason)
	case k.To == d.self && len(d.from) == 0 && (d.subject.Routed || len(d.subject.Ports) > 0):
		why = "a first rule would also admit visitors"
	case !k.Lookup:
		d.add(k)
	case !slices.ContainsFunc(d.to, func(r policy.Rule) bool { return d.includes(r.Peer, k.To) }):
		d.to = d.allow(d.to, k, policy.Rule{Peer: k.To}) // a lookup does not tell the port
	}
	if why != "" {
		d.note("Refused, and still not allowed: %s (%s).", describe(k), why)
	} else if len(d.from)+len(d.to) > before {
		d.widened = true
		d.note("Added, because it was refused: %s.", describe(k))
	}
}

// includes reports whether a peer in a label of the service includes an end of an entry.
func (d *ruleSet) includes(p, end policy.Peer) bool {
	switch {
	case p.Kind == policy.Any:
		return true
	case p.Kind == policy.Outside && (end.Kind == policy.Name || end.Kind == policy.Range):
		return true
	case p.Kind == policy.Stack && end.Kind == policy.Service:
		s := d.view.ServiceByName(end.Name)
		return s != nil && s.Spec.Labels[store.StackLabel] == p.Name
	case p.Kind != end.Kind:
		return false
	case p.Kind == policy.Name:
		return p.MatchesName(end.Name)
	case p.Kind == policy.Range:
		return p.Range.Bits() <= end.Range.Bits() && p.Range.Contains(end.Range.Addr())
	case p.Kind == policy.Service && d.inStack(d.subject.Stack+"_"+p.Name):
		return d.subject.Stack+"_"+p.Name == end.Name
	}
	return p == end
}
