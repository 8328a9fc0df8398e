package policy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
	"github.com/meshd/meshd/meshd/plan/revocation"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/policy"
)

// query selects services and containers. The zero value selects all.
type query struct {
	// Names are stacks, services or containers, or have the form KIND/NAME, which also selects by network.
	Names []string
	// IfUsed asks no other manager unless one of the selected has a policy, or had one before its last update.
	IfUsed bool
}

func listPolicy(r member.Request, _ endpoint.None) (policyapi.Policy, error) {
	ifUsed, err := wire.ParseBool(r.Request, "if-used")
	if err != nil {
		return policyapi.Policy{}, err
	}
	return list(r.Context(), r.Control, query{Names: r.URL.Query()["name"], IfUsed: ifUsed})
}

// list returns the selected policies and the nodes that lack them. It reads the rules before the acknowledgements,
// so that those are never about older rules.
func list(ctx context.Context, c member.Control, q query) (out policyapi.Policy, _ error) {
	var ids []string
	err := lookup.View(c.Store(), func(v *store.View) error {
		review := netpolicy.NewReview(v.Whole()) // rules may name peers in other stacks
		hidden := func(m *netpolicy.Member) bool { return v.Service(m.ID) == nil && v.Task(m.ID) == nil }
		members, err := q.selectFrom(v, slices.DeleteFunc(slices.Clone(review.Members), hidden))
		out = swarmPolicy(v)
		for _, m := range members {
			ids = append(ids, m.ID)
			addMember(&out, v.Whole(), review, m)
		}
		if len(out.Workloads)+len(out.Restricted) > 0 {
			out.Warnings = append(out.Warnings, unsupportedNodes(v)...)
			out.Warnings = append(out.Warnings, downNodes(v)...)
		}
		return err
	})
	if err != nil || q.IfUsed && len(out.Workloads) == 0 && !out.Changed && (len(q.Names) > 0 || len(out.Restricted) == 0) {
		return out, err
	}
	e, err := c.Enforcement(ctx)
	if len(q.Names) > 0 || !access.UserOf(ctx).Covers("") { // it has the nodes with tasks of any stack
		e.Restricted = protocol.Coverage{}
	}
	addEnforcement(&out, e, ids)
	return out, err
}

func (q query) selectFrom(v *store.View, all []*netpolicy.Member) ([]*netpolicy.Member, error) {
	chosen := map[*netpolicy.Member]bool{}
	for _, name := range q.Names {
		matches, known := selector(v, name)
		for _, m := range all {
			if matches(m) {
				chosen[m], known = true, true
			}
		}
		if !known {
			return nil, fault.New(http.StatusNotFound, "no such stack, service, container or network: %.80q", name)
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(m *netpolicy.Member) bool { return len(q.Names) > 0 && !chosen[m] }), nil
}

// selector returns the test for the members that a name selects, and whether the name is known even if it selects none.
func selector(v *store.View, text string) (matches func(*netpolicy.Member) bool, known bool) {
	kind, name, found := strings.Cut(text, "/")
	if !found {
		kind, name = "", text
	}
	if kind == "network" {
		n, err := lookup.Network(v, name)
		return func(m *netpolicy.Member) bool { return err == nil && m.On(v, n.ID) }, err == nil
	}
	is := func(k policy.Kind) bool { return name != "" && (kind == "" || kind == string(k)) }
	matches = func(m *netpolicy.Member) bool {
		return is(policy.Stack) && m.Stack == name || is(m.Kind) && (m.Name == name || m.ID == name)
	}
	return matches, is(policy.Stack) && v.SeesStack(name) && swarmLabels(v)[label.PolicyOfStack+name] != ""
}

func swarmLabels(v *store.View) map[string]string {
	if c := v.Cluster(); c != nil {
		return c.Spec.Labels
	}
	return nil
}

// swarmPolicy returns the defaults and the restricted ranges.
func swarmPolicy(v *store.View) policyapi.Policy {
	out := policyapi.Policy{Workloads: []policyapi.WorkloadPolicy{}, Defaults: map[string]string{}}
	for l, mode := range swarmLabels(v) {
		if stack, found := strings.CutPrefix(l, label.PolicyOfStack); found && v.SeesStack(stack) {
			out.Defaults["stack "+stack] = mode
		}
	}
	for _, n := range v.Networks() {
		if mode, found := n.Spec.Labels[label.Policy]; found {
			out.Defaults["network "+n.Spec.Name] = mode
		}
	}
	for _, r := range netpolicy.Restricted(v) {
		out.Restricted = append(out.Restricted, r.String())
	}
	if err := netpolicy.CheckSwarmLabels(swarmLabels(v)); err != nil && v.SeesStack("") {
		out.Warnings = append(out.Warnings, "an invalid setting of the swarm allows nothing: "+err.Error())
	}
	return out
}

// unsupportedNodes returns a warning if the scheduler avoids some nodes because of policy.
func unsupportedNodes(v *store.View) []string {
	nodes := slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return !placement.Reached(n) || n.Supports(capability.NetworkPolicy) })
	if len(nodes) == 0 {
		return nil
	}
	name := nodes[0].Hostname()
	if len(nodes) > 1 {
		name += fmt.Sprintf(" and %d more", len(nodes)-1)
	}
	return []string{"node " + name + " cannot enforce network policy, so new tasks with a policy and those on their networks need other nodes"}
}

// downNodes returns a warning that names the nodes that are down. Managers forget their tasks, so they cannot tell which rules concern them.
func downNodes(v *store.View) []string {
	var names []string
	for _, n := range slices.DeleteFunc(v.Nodes(), placement.Reached) {
		names = append(names, cmp.Or(n.Hostname(), n.ID))
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{"containers that still run on nodes that are down keep their earlier rules: " + strings.Join(names, ", ")}
}

// addMember adds what there is to say about a service or a container.
func addMember(out *policyapi.Policy, v *store.View, review *netpolicy.Review, m *netpolicy.Member) {
	p := m.Effective()
	w := policyapi.WorkloadPolicy{ID: m.ID, Name: policy.Peer{Kind: m.Kind, Name: cmp.Or(m.Name, m.ID)}.String(), Mode: policyapi.PolicyOpen}
	if s := v.Service(m.ID); s != nil {
		if c := s.Spec.TaskTemplate.ContainerSpec; c != nil && label.OfPolicy(c.Labels) != nil {
			out.Warnings = append(out.Warnings, m.Name+" has rules in the labels of its containers, where they have no effect: move them to deploy.labels")
		}
		latest := netpolicy.Spec(&s.Spec).Policy(v)
		if s.Hold != nil && (!latest.Equal(p) || revocation.Narrows(v, s.Active(), &s.Spec)) {
			out.Held = append(out.Held, m.Name)
		}
		out.Changed = out.Changed || s.PreviousSpec != nil && !latest.Equal(netpolicy.Spec(s.PreviousSpec).Policy(v))
	}
	if p.Closed() || len(out.Restricted) > 0 {
		if gap := review.Gap(m); gap != "" {
			w.Partial = true
			out.Warnings = append(out.Warnings, fmt.Sprintf("%s is on %s, where rules, defaults and restricted ranges do not apply", w.Name, gap))
		}
	}
	switch {
	case p.Audit:
		w.Mode = policyapi.PolicyAudited
	case p.Closed():
		w.Mode = policyapi.PolicyEnforced
	case label.OfPolicy(m.Labels) == nil:
		return
	}
	_, w.Origin = m.Mode(v)
	w.From, w.To, w.Warnings = rulesOf(review, m, p.From, true), rulesOf(review, m, p.To, false), m.Warnings(v)
	out.Workloads = append(out.Workloads, w)
}

func rulesOf(review *netpolicy.Review, m *netpolicy.Member, side policy.Side, inbound bool) (out []policyapi.PolicyRule) {
	switch {
	case !side.Closed:
		return []policyapi.PolicyRule{{Rule: string(policy.Any), Implied: true}}
	case len(side.Rules) == 0:
		return []policyapi.PolicyRule{{Rule: policy.None}}
	}
	for _, r := range side.Rules {
		out = append(out, policyapi.PolicyRule{Rule: r.String(), Implied: r.Implied, Problem: review.Problem(m, r, inbound)})
	}
	return out
}

// addEnforcement adds the nodes of the workloads with these IDs. That includes those without a policy, which may just have lost it.
func addEnforcement(out *policyapi.Policy, e protocol.Enforcement, ids []string) {
	for i, w := range out.Workloads {
		c := e.Workloads[w.ID]
		out.Workloads[i].Nodes, out.Workloads[i].Acknowledged = c.Nodes, c.Nodes-len(c.Missing)
	}
	missing := map[string]policyapi.MissingNode{}
	add := func(c protocol.Coverage) {
		for _, n := range c.Missing {
			missing[n.ID] = missingNode(n)
		}
	}
	add(e.Restricted)
	for _, id := range ids {
		add(e.Workloads[id])
	}
	out.Missing = slices.SortedFunc(maps.Values(missing), func(a, b policyapi.MissingNode) int {
		return cmp.Or(cmp.Compare(a.Hostname, b.Hostname), cmp.Compare(a.ID, b.ID))
	})
}
