package floating

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/features/floating/floatingapi"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

// Summarize describes an address by the responses to Ask. If these are nil, it uses the stored reports.
func Summarize(v *store.View, a *store.Address, live Responses) floatingapi.Address {
	if live == nil {
		live = stored(v, a)
	}
	out := floatingapi.Address{
		Address: a.Addr, Moves: a.Moves, Constraints: a.Constraints, Interface: a.Interface, Hook: a.Hook, Witness: a.Witness,
	}
	out.HookTimeout = a.HookTime()
	var holders, faults []string
	var newest floating.Status
	for _, id := range involved(a) {
		switch s, ok := live.Status(a, id); {
		case s.Holds:
			if holders = append(holders, Hostname(v, id)); out.NodeID == "" || s.Claim.Newer(newest.Claim) {
				out.NodeID, out.Node, out.Reason, newest = id, Hostname(v, id), s.Reason, s
			}
		case ok && s.Problem == "" && slices.Contains(a.Candidates, id):
			out.Standby = append(out.Standby, Hostname(v, id))
		case s.Problem != "":
			faults = append(faults, Hostname(v, id)+" cannot take it: "+s.Problem)
		}
	}
	if out.NodeID == a.Last.Node {
		out.Since, out.Reason = a.Since, a.Reason
	}
	_, responds := live.Status(a, a.Last.Node)
	leaving := a.MoveTo != "" || !slices.Contains(a.Candidates, a.Last.Node)
	switch j, used := NewEligibility(v, a), InUse(v, a); {
	case a.Pending:
		out.State = floatingapi.Creating
	case v.Ingress() == nil:
		out.State, out.Problem = floatingapi.Down, "the swarm has no ingress network"
	case used != "":
		out.State, out.Problem = floatingapi.Conflict, used
	case len(holders) == 0 && !responds && v.Node(a.Last.Node) != nil:
		out.State, out.Problem = floatingapi.Unknown, Hostname(v, a.Last.Node)+" held it last and does not respond"
	case len(holders) == 0:
		out.State, out.Problem = floatingapi.Down, "no node holds it"+j.Explain("")
	case leaving && (len(holders) > 1 || out.NodeID == a.Last.Node && len(out.Standby) > 0):
		out.State = floatingapi.Moving
	case len(holders) > 1:
		out.State, out.Problem = floatingapi.Conflict, "several nodes hold it: "+strings.Join(holders, ", ")
	case newest.Problem != "":
		out.State, out.Problem = floatingapi.Active, out.Node+": "+newest.Problem
	case len(out.Standby) == 0:
		out.State, out.Problem = floatingapi.Active, "no other node can take it"+j.Explain(out.NodeID)
	default:
		out.State, out.Problem = floatingapi.Active, some(faults, "; ")
	}
	return out
}

// stored returns the reports that are probably still true. A holder that has died cannot withdraw its own.
func stored(v *store.View, a *store.Address) Responses {
	out := Responses{}
	for _, id := range involved(a) {
		if s, ok := StatusOf(v, a, id); ok && placement.Reached(v.Node(id)) && !(s.Holds && a.Last.Newer(s.Claim)) {
			out[id] = []floating.Status{s}
		}
	}
	return out
}

// InUse says which machine has an address without meshd, or returns "" if no node has found one.
func InUse(v *store.View, a *store.Address) string {
	for _, r := range v.AddressReports() {
		if s, _ := find(r.Statuses, a.ID); s.InUse && placement.Reached(v.Node(r.NodeID)) {
			return Hostname(v, r.NodeID) + ": " + s.Problem
		}
	}
	return ""
}

// maxExplained limits the reasons in an explanation, and the nodes that each names.
const maxExplained = 3

// Explain lists the obstacles of all nodes but one, as the end of a sentence. It returns "" if there are none.
func (j Eligibility) Explain(except string) string {
	nodes := map[string][]string{}
	var faults, exclusions, parts []string
	for _, n := range j.view.Nodes() {
		why := j.Blocker(n)
		switch {
		case why == "" || n.ID == except:
			continue
		case nodes[why] != nil:
		case j.Excluded(n) == "":
			faults = append(faults, why)
		default:
			exclusions = append(exclusions, why)
		}
		nodes[why] = append(nodes[why], Hostname(j.view, n.ID))
	}
	for _, why := range slices.Concat(faults, exclusions) {
		slices.Sort(nodes[why])
		parts = append(parts, some(nodes[why], ", ")+": "+why)
	}
	if len(parts) == 0 {
		return ""
	}
	return " (" + some(parts, "; ") + ")"
}

// some joins the first items of a list.
func some(items []string, separator string) string {
	if more := len(items) - maxExplained; more > 0 {
		items = append(items[:maxExplained:maxExplained], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(items, separator)
}

// Hostname returns the name of a node, or its ID if it has none.
func Hostname(v *store.View, id string) string {
	if n := v.Node(id); n != nil {
		return cmp.Or(n.Hostname(), id)
	}
	return id
}
