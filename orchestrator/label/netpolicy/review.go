package netpolicy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/overlay/policy"
)

// Warnings returns what may surprise the user about the subject's own labels.
func (s Subject) Warnings(v *store.View) (out []string) {
	if err := CheckLabels(s.Labels); err != nil {
		out = append(out, "an invalid entry allows nothing: "+err.Error())
	}
	if mode, origin := s.defaultMode(v); mode == Audit && s.hasRules() && !s.has(label.Policy) {
		out = append(out, fmt.Sprintf("the rules of %s are enforced although %s audits by default; to audit them, add the label %s=%s",
			s.Name, origin, label.Policy, Audit))
	}
	if from, err := policy.ParseFrom(s.Labels[label.AllowFrom]); err == nil && len(from) == 0 {
		if visitors := s.admitVisitors(nil); len(visitors) > 0 {
			out = append(out, fmt.Sprintf("%s=%s also refuses the visitors of %s; to admit only them, write %q",
				label.AllowFrom, policy.None, s.Name, policy.Format(visitors)))
		}
	}
	return out
}

// Review finds the rules of a cluster that cannot work, and the gaps that policy cannot close. It is valid as long as its view.
type Review struct {
	// Members are sorted by name.
	Members  []*Member
	view     *store.View
	networks []*store.Network
	byPeer   map[policy.Peer][]*Member
}

// Member is a service, or a container that was started by hand.
type Member struct {
	Subject
	// ID is that of the service or the attachment.
	ID string
	// Effective returns the policy, which it computes once.
	Effective func() policy.Policy
}

// NewReview returns the review of a cluster.
func NewReview(v *store.View) *Review {
	r := &Review{view: v, networks: v.Networks(), byPeer: map[policy.Peer][]*Member{}}
	for _, s := range v.Services() {
		r.add(s.ID, Service(s))
	}
	for t := range v.EachTask() {
		if t.Attached() && tasklife.Wanted(t) && !tasklife.Ended(t) {
			r.add(t.ID, Container(t))
		}
	}
	slices.SortFunc(r.Members, func(a, b *Member) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return r
}

func (r *Review) add(id string, s Subject) {
	m := &Member{Subject: s, ID: id, Effective: sync.OnceValue(func() policy.Policy { return s.Policy(r.view) })}
	r.Members = append(r.Members, m)
	for _, p := range m.peers() {
		r.byPeer[p] = append(r.byPeer[p], m)
	}
}

// peers returns the ways in which a rule can name the subject.
func (s Subject) peers() []policy.Peer {
	return []policy.Peer{{Kind: s.Kind, Name: s.Name}, {Kind: policy.Stack, Name: s.Stack}, {Kind: policy.Any}}
}

// Problem returns why a rule of a member allows no connection, or "" if it may allow some.
func (r *Review) Problem(m *Member, rule policy.Rule, inbound bool) string {
	switch p := rule.Peer; {
	case p.Kind == policy.Device:
		if d := r.view.Whole().DeviceByName(p.Name); d == nil || d.Name != p.Name || len(d.Networks) == 0 && !slices.Contains(d.Stacks, m.Stack) {
			return "this stack has no such device"
		}
	case p.Kind.Named():
		return r.peerProblem(m, rule, inbound)
	case p.Kind == policy.Proxy && !m.Routed:
		return "there is no route by host name"
	case p.Kind == policy.Name && strings.HasPrefix(p.Name, "tasks.") && strings.Count(p.Name, ".") == 1:
		return "DNS names match only outside addresses: name the service"
	case p.Kind == policy.Range:
		for _, n := range r.networks {
			if !n.NodeLocal() && !n.Spec.Ingress && n.IPAMOptions != nil && slices.ContainsFunc(n.IPAMOptions.Configs, func(c swarm.IPAMConfig) bool {
				return c.Subnet.Bits() <= p.Range.Bits() && c.Subnet.Contains(p.Range.Addr())
			}) && m.On(r.view, n.ID) {
				return "ranges do not match on overlay network " + n.Spec.Name + ": name the service"
			}
		}
	}
	return ""
}

func (r *Review) peerProblem(m *Member, rule policy.Rule, inbound bool) string {
	peers, near, named := r.byPeer[rule.Peer], false, false
	for _, peer := range peers {
		if r.shareNetwork(m, peer) {
			if peer.agrees(m, rule.Ports, inbound) {
				return ""
			}
			near, named = true, named || peer.agrees(m, policy.Ports{}, inbound)
		}
	}
	opposite := label.AllowFrom
	if inbound {
		opposite = label.AllowTo
	}
	switch {
	case len(peers) == 0:
		return "no such " + string(rule.Peer.Kind)
	case !near:
		return "no common network"
	case named:
		return fmt.Sprintf("%s of %s has other ports", opposite, rule.Peer)
	}
	return fmt.Sprintf("missing in %s of %s", opposite, rule.Peer)
}

func (r *Review) shareNetwork(a, b *Member) bool {
	return slices.ContainsFunc(a.Networks, func(c swarm.NetworkAttachmentConfig) bool {
		n := network(r.view, c.Target)
		return n != nil && !n.NodeLocal() && !n.Spec.Ingress && b.On(r.view, n.ID)
	})
}

// agrees reports whether m lets some connections to these ports pass, to or from another member.
func (m *Member) agrees(other *Member, ports policy.Ports, outbound bool) bool {
	p, names := m.Effective(), other.peers()
	side := p.From
	if outbound {
		side = p.To
	}
	return !side.Closed || p.Audit || slices.ContainsFunc(side.Rules, func(r policy.Rule) bool {
		overlap := r.Ports.Contains(ports.Protocol, ports.First) || ports.Contains(r.Ports.Protocol, r.Ports.First)
		return overlap && slices.Contains(names, r.Peer)
	})
}

// Gap returns a network of a member whose packets do not pass meshd, as in "network host", or "" if there is none.
func (r *Review) Gap(m *Member) string {
	v := r.view
	if m.Kind == policy.Container && v.Task(m.ID).HasGateway {
		return "a network of its engine"
	}
	name, seen := UnseenNetwork(v, m.Networks), map[uint64]bool{}
	for t := range v.EachTaskOfService(m.ID) { // tasks of earlier versions may have other networks
		if tasklife.Ended(t) || seen[t.SpecVersion] {
			continue
		}
		seen[t.SpecVersion] = true
		if spec := v.Spec(m.ID, t.SpecVersion); spec != nil {
			name = cmp.Or(name, UnseenNetwork(v, spec.Template.Networks))
		}
	}
	if name == "" {
		return ""
	}
	return "network " + name
}
