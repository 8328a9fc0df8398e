package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// clusterFindings returns the list of problems, and the results of the tests that concern no single node. It removes from the reports
// of the nodes what the list says too.
func (h *Handlers) clusterFindings(ctx context.Context, c member.Control, nodes []*store.Node, reports []doctor.Report) (out []doctor.Finding) {
	leader, _ := c.Leader()
	hasLeader := leader != "" && member.Barrier(ctx, c) == nil
	var l report.Problems
	c.Store().View(func(v *store.View) { l = problems.Show(v, hasLeader, c.Trouble(), "") })
	l = slices.DeleteFunc(l, func(p report.OpenProblem) bool { // the node has just repeated that check, and has the advice
		return p.Reason == string(store.MachineFault) && p.SilencedUntil.IsZero()
	})
	for _, p := range l {
		out = append(out, findingOf(p))
	}
	for i, r := range reports {
		reports[i].Listed = r.Error != "" && l.Has("node", r.Node)
		reports[i].Findings = slices.DeleteFunc(r.Findings, func(f doctor.Finding) bool {
			return f.Level == doctor.Problem && (l.Has(f.Check, r.Node) || f.Check == "root CA" && l.Has(f.Check, ""))
		})
	}
	switch f, silent := quorum(ctx, c, nodes, hasLeader); {
	case !hasLeader:
		out[0].Says, out[0].Advice = out[0].Says+": "+f.Says, f.Advice
	case len(silent) == 0 || slices.ContainsFunc(silent, func(id string) bool { return !l.Has("node", id) }):
		out = append(out, f)
	}
	return append(out, h.examine(ctx, c, l)...)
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

// examine runs the checks that only the doctor runs. c is nil on workers.
func (h *Handlers) examine(ctx context.Context, c member.Control, listed report.Problems) (out []doctor.Finding) {
	for _, k := range h.Checks {
		if k.Examine != nil {
			out = append(out, k.Examine(ctx, c, listed)...)
		}
	}
	return out
}
