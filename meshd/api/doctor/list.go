package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/addresses"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// list is the list of problems. What it has takes the place of a test with the same result, so that nothing appears twice.
type list report.Problems

// has reports whether a check has an entry, about an object unless subjectID is empty.
func (l list) has(check, subjectID string) bool {
	return slices.ContainsFunc(l, func(p report.OpenProblem) bool {
		return p.Check == check && (subjectID == "" || p.Subject.ID == subjectID)
	})
}

func (l list) affects(subjectID string) bool {
	return slices.ContainsFunc(l, func(p report.OpenProblem) bool {
		return p.Subject.ID == subjectID || slices.ContainsFunc(p.Effects, func(e report.Effect) bool { return e.Subject.ID == subjectID })
	})
}

// clusterFindings returns the list of problems, and the results of the tests that concern no single node. It removes from the reports
// of the nodes what the list says too.
func (h *Handlers) clusterFindings(ctx context.Context, c member.Control, nodes []*store.Node, reports []doctor.Report) (out []doctor.Finding) {
	leader, _ := c.Leader()
	hasLeader := leader != "" && member.Barrier(ctx, c) == nil
	var l list
	var level store.Level
	c.Store().View(func(v *store.View) { l, level = list(problems.Show(v, hasLeader, c.Trouble(), "")), v.Level() })
	l = slices.DeleteFunc(l, func(p report.OpenProblem) bool { // the node has just repeated that check, and has the advice
		return p.Reason == string(store.MachineFault) && p.SilencedUntil.IsZero()
	})
	for _, p := range l {
		out = append(out, findingOf(p))
	}
	for i, r := range reports {
		reports[i].Listed = r.Error != "" && l.has("node", r.Node)
		reports[i].Findings = slices.DeleteFunc(r.Findings, func(f doctor.Finding) bool {
			return f.Level == doctor.Problem && (l.has(f.Check, r.Node) || f.Check == "root CA" && l.has(f.Check, ""))
		})
	}
	switch f, silent := quorum(ctx, c, nodes, hasLeader); {
	case !hasLeader:
		out[0].Says, out[0].Advice = out[0].Says+": "+f.Says, f.Advice
	case len(silent) == 0 || slices.ContainsFunc(silent, func(id string) bool { return !l.has("node", id) }):
		out = append(out, f)
	}
	if !l.has("level", "") {
		out = append(out, doctor.Finding{Check: "level", Level: doctor.OK, Says: fmt.Sprintf("the swarm is at level %d", level)})
	}
	if !l.has("https", "") {
		out = append(out, h.httpsFindings(ctx)...)
	}
	return slices.Concat(out, policyFindings(ctx, c), addresses.Findings(ctx, c, l.affects), visitorFindings(ctx, c))
}

func findingOf(p report.OpenProblem) doctor.Finding {
	f := doctor.Finding{Check: p.Check, Level: doctor.Problem, Says: p.Summary, Advice: strings.ReplaceAll(p.Advice, "`", "")}
	if p.Output != "" {
		f.Says += "; output: " + p.Output
	}
	switch {
	case !p.SilencedUntil.IsZero():
		f.Level, f.Says = doctor.OK, "silenced until "+p.SilencedUntil.Format(time.RFC3339)+": "+f.Says
		f.Advice = "to end the silence: meshctl problem unsilence " + p.ID
	case p.Severity == string(store.SeverityNote):
		f.Level = doctor.OK
	}
	return f
}
