package floating

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/floating"
)

// The states of an address.
const (
	Creating = "creating"
	Active   = "active"
	Moving   = "moving"
	// Conflict means that several machines answer for the address.
	Conflict = "conflict"
	// Unknown means that the last holder does not respond, and that no other node has taken over. Its kernel may still answer.
	Unknown = "unknown"
	// Down means that no node holds the address.
	Down = "down"
)

// Summary describes an address to users. The API returns it as a report.Address, which explains the fields.
type Summary struct {
	Address         netip.Addr
	State           string
	Node, NodeID    string
	Standby         []string
	Since           time.Time
	Reason          string
	Moves           uint64
	Problem         string
	Constraints     []string
	Interface, Hook string
	Witness         netip.Addr
	HookTimeout     time.Duration
}

// Held reports whether exactly one machine is known to answer for the address.
func (s Summary) Held() bool { return s.State == Active || s.State == Moving }

// Advice says what to do about the Problem.
func (s Summary) Advice() string {
	switch s.State {
	case Conflict:
		return "remove the address from machines that have it without meshd, and check that the nodes reach each other"
	case Unknown:
		return "check that the machine and its meshd run; no other node takes the address while that one answers for it"
	default:
		return "at least two active nodes should satisfy its constraints, and be on its link or have its hook"
	}
}

// Summarize describes an address by the responses to Ask. If these are nil, it uses the stored reports.
func Summarize(v *store.View, a *store.Address, live Responses) Summary {
	if live == nil {
		live = stored(v, a)
	}
	out := Summary{Address: a.Addr, Moves: a.Moves, Constraints: a.Constraints, Interface: a.Interface, Hook: a.Hook, Witness: a.Witness}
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
	switch j, used := NewJudge(v, a), InUse(v, a); {
	case a.Pending:
		out.State = Creating
	case v.Ingress() == nil:
		out.State, out.Problem = Down, "the swarm has no ingress network"
	case used != "":
		out.State, out.Problem = Conflict, used
	case len(holders) == 0 && !responds && v.Node(a.Last.Node) != nil:
		out.State, out.Problem = Unknown, Hostname(v, a.Last.Node)+" held it last and does not respond"
	case len(holders) == 0:
		out.State, out.Problem = Down, "no node holds it"+j.Explain("")
	case leaving && (len(holders) > 1 || out.NodeID == a.Last.Node && len(out.Standby) > 0):
		out.State = Moving
	case len(holders) > 1:
		out.State, out.Problem = Conflict, "several nodes hold it: "+strings.Join(holders, ", ")
	case newest.Problem != "":
		out.State, out.Problem = Active, out.Node+": "+newest.Problem
	case len(out.Standby) == 0:
		out.State, out.Problem = Active, "no other node can take it"+j.Explain(out.NodeID)
	default:
		out.State, out.Problem = Active, some(faults, "; ")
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
func (j Judge) Explain(except string) string {
	nodes := map[string][]string{}
	var faults, exclusions, parts []string
	for _, n := range j.view.Nodes() {
		why := j.Obstacle(n)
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
