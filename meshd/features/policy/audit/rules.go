package audit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// maxNotes limits the notes about one service.
const maxNotes = 30

// ruleSet collects the rules of one service.
type ruleSet struct {
	view     *store.View
	self     policy.Peer
	subject  netpolicy.Subject
	from, to []policy.Rule
	notes    []string
	// incomplete says that the rules would refuse connections that have passed.
	incomplete bool
	// enforced says that the service is not in audit mode, and widened that the rules allow connections that were refused.
	enforced, widened bool
	// absence is set if the service stays in audit mode.
	absence absence
}

// newRuleSet begins with the present rules for visitors, seen or not. Without them, "none" would lock visitors out, and a port that is open
// to one range would be open to all.
func newRuleSet(v *store.View, s *store.Service) *ruleSet {
	subject := netpolicy.Service(s)
	d := &ruleSet{view: v, self: policy.Peer{Kind: policy.Service, Name: subject.Name}, subject: subject, enforced: !inAudit(v, s)}
	for _, r := range subject.Policy(v).From.Rules {
		if forVisitors(r) {
			d.from = append(d.from, r)
		}
	}
	return d
}

func forVisitors(r policy.Rule) bool {
	return r.Peer.Kind == policy.Outside || r.Peer.Kind == policy.Range || r.Peer.Kind == policy.Proxy
}

// addAll adds the entries that concern the service. doubtful has the node that has reported each key.
func (d *ruleSet) addAll(entries []connections.Entry, doubtful map[connections.Key]string) {
	var lookups []policy.Peer
	var refused []connections.Key
	for _, e := range entries {
		switch {
		case !e.Involves(d.self.Name):
		case e.Refused:
			refused = append(refused, e.Key)
		case d.enforced: // the user has chosen which of these to allow
		case e.Lookup:
			lookups = append(lookups, e.To)
		default:
			d.add(e.Key)
		}
	}
	for _, k := range refused {
		d.addRefused(k)
	}
	for _, name := range lookups {
		if !slices.ContainsFunc(d.to, func(r policy.Rule) bool { return r.Peer == name }) {
			d.note("Looked up %s without connecting. The lookup fails unless a rule has the name.", connections.PeerText(name))
		}
	}
	for k, node := range doubtful {
		if k.Involves(d.self.Name) && (k.Refused || !d.enforced) {
			d.omit(k, "only "+node+" reports it, and its tasks do not confirm that")
		}
	}
}

func (d *ruleSet) add(k connections.Key) {
	ports, valid := portsOf(k)
	switch {
	case k.Folded:
		d.omit(k, "too many to record; use a wider rule if they are wanted")
	case d.fromProxy(k): // newRuleSet has its rule
	case !valid:
		d.omit(k, "only a rule without a port allows that")
	case !exact(k):
		d.omit(k, "no rule can name that peer")
	default:
		if k.From == d.self {
			d.to = d.allow(d.to, k, policy.Rule{Peer: k.To, Ports: ports})
		}
		if k.To == d.self {
			d.from = d.allow(d.from, k, policy.Rule{Peer: k.From, Ports: ports})
		}
	}
}

// fromProxy reports whether the source is the HTTP proxy. It looks like a visitor if it calls from an address that other nodes do not know.
func (d *ruleSet) fromProxy(k connections.Key) bool {
	published := slices.ContainsFunc(d.subject.Ports, func(p swarm.PortConfig) bool { return cmp.Or(p.TargetPort, p.PublishedPort) == uint32(k.Port) })
	return k.From.Kind == policy.Proxy || k.From.Kind == policy.Outside && d.subject.Routed && !published
}

// exact reports whether both ends can stand in a label, and the destination is a single one.
func exact(k connections.Key) bool {
	wide := k.To.Kind == policy.Outside || k.To.Kind == policy.Range && !k.To.Range.IsSingleIP()
	return !wide && k.From.Kind != policy.Name && connections.Nameable(k.From) && connections.Nameable(k.To)
}

func portsOf(k connections.Key) (ports policy.Ports, valid bool) {
	if k.Protocol == policy.ICMP {
		return policy.Ports{Protocol: policy.ICMP}, true
	}
	return policy.Ports{Protocol: k.Protocol, First: k.Port, Last: k.Port}, k.Port != 0 && (k.Protocol == policy.TCP || k.Protocol == policy.UDP)
}

// allow appends the rule for a key, unless another one covers it.
func (d *ruleSet) allow(rules []policy.Rule, k connections.Key, r policy.Rule) []policy.Rule {
	if slices.ContainsFunc(rules, func(o policy.Rule) bool { return d.includes(o.Peer, r.Peer) && o.Ports.Contains(k.Protocol, k.Port) }) {
		return rules
	}
	if r.Peer.Kind == policy.Service {
		if r.Peer.Name = d.nameInLabel(r.Peer.Name); r.Peer.Name == "" {
			d.omit(k, "a service of this stack has the same name")
			return rules
		}
	}
	limitsVisitors := func(o policy.Rule) bool { return o.Peer.Kind == policy.Range && o.Ports.Contains(k.Protocol, k.Port) }
	switch {
	case len(rules) >= policy.MaxRules:
		d.omit(k, "the label is full")
		return rules
	case r.Peer.Kind == policy.Outside && slices.ContainsFunc(rules, limitsVisitors):
		d.omit(k, "the port is only open to some addresses")
		return rules
	case r.Peer.Kind == policy.Outside:
		d.note("%s admits every visitor, which the present rules may not.", r)
	}
	return append(rules, r)
}

// nameInLabel returns how rules refer to a service, or "" if that would mean another one.
func (d *ruleSet) nameInLabel(name string) string {
	short, cut := strings.CutPrefix(name, d.subject.Stack+"_")
	switch {
	case cut && d.inStack(name) && connections.Nameable(policy.Peer{Kind: policy.Service, Name: short}):
		return short
	case d.inStack(d.subject.Stack + "_" + name):
		return ""
	case d.view.ServiceByName(name) == nil:
		d.note("The service %s no longer exists.", name)
	case !d.inStack(name):
		d.note("%s is not in this stack. If it gets rules, they must allow %s.", name, d.self)
	}
	return name
}

func (d *ruleSet) inStack(name string) bool {
	s := d.view.ServiceByName(name)
	return s != nil && s.Spec.Labels[store.StackLabel] == d.subject.Stack
}

func describe(k connections.Key) string {
	return fmt.Sprintf("%s -> %s, %s", connections.PeerText(k.From), connections.PeerText(k.To), k.PortText())
}

func (d *ruleSet) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

func (d *ruleSet) omit(k connections.Key, why string) {
	d.incomplete = true
	d.note("Left out: %s (%s).", describe(k), why)
}

func (d *ruleSet) labels() policyapi.SuggestedLabels {
	slices.Sort(d.notes)
	notes := slices.Compact(d.notes)
	if more := len(notes) - maxNotes; more > 0 {
		notes = append(notes[:maxNotes], fmt.Sprintf("%d more notes are not shown.", more))
	}
	return policyapi.SuggestedLabels{
		Name: strings.TrimPrefix(d.self.Name, d.subject.Stack+"_"), From: format(d.from), To: format(d.to), Notes: notes, Audit: d.absence != "",
	}
}

// warnings returns what the user must know without reading the notes.
func (d *ruleSet) warnings() (out []string) {
	if d.absence != "" {
		out = append(out, fmt.Sprintf("%s %s, so it stays in audit mode and open: ask again when it has run", d.self.Name, d.absence))
	}
	if d.widened {
		out = append(out, "the rules of "+d.self.Name+" allow connections that were refused: check the comments there")
	}
	if d.incomplete {
		out = append(out, "the rules of "+d.self.Name+" leave out connections: see the comments there")
	}
	return out
}

// format returns the value of a label, with services first, and adjacent ports as ranges.
func format(rules []policy.Rule) string {
	slices.SortFunc(rules, func(a, b policy.Rule) int {
		return cmp.Or(cmp.Compare(b.Peer.Kind, a.Peer.Kind), cmp.Compare(a.Peer.Name, b.Peer.Name), a.Peer.Range.Addr().Compare(b.Peer.Range.Addr()),
			cmp.Compare(a.Ports.Protocol, b.Ports.Protocol), cmp.Compare(a.Ports.First, b.Ports.First))
	})
	var joined []policy.Rule
	for _, r := range rules {
		if n := len(joined) - 1; n >= 0 && adjacent(joined[n], r) {
			joined[n].Ports.Last = r.Ports.Last
		} else {
			joined = append(joined, r)
		}
	}
	return policy.Format(joined)
}

func adjacent(a, b policy.Rule) bool {
	return a.Peer == b.Peer && a.Ports.Protocol == b.Ports.Protocol && a.Ports.Last != 0 && a.Ports.Last+1 == b.Ports.First
}
