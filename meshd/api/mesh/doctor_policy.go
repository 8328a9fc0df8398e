package mesh

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/doctor"
)

// policyFindings reports nodes that do not enforce network policy, and rules without effect. It returns nothing if there is no policy.
func policyFindings(ctx context.Context, c member.Control) (out []doctor.Finding) {
	add := func(level doctor.Level, format string, args ...any) {
		out = append(out, doctor.Finding{Check: "policy", Level: level, Says: fmt.Sprintf(format, args...), Advice: "meshctl policy ls has the details"})
	}
	p, err := policyOf(ctx, c, policyQuery{ifUsed: true})
	if err != nil {
		add(doctor.Unseen, "cannot tell whether the rules are in force: %v", err)
		return out
	}
	if p.Ignored {
		add(doctor.Problem, "the rules have no effect until all managers have a newer meshd")
		return out
	}
	for _, n := range p.Missing {
		level := doctor.Problem
		if n.Reason == "pending" {
			level = doctor.Unseen
		}
		add(level, "%s has not acknowledged the newest rules: %s", n.Hostname, cmp.Or(n.Error, n.Reason))
	}
	for _, warning := range p.Warnings {
		add(doctor.Unseen, "%s", warning)
	}
	for _, w := range p.Workloads {
		for _, r := range slices.Concat(w.From, w.To) {
			if r.Problem != "" { // its peer may only run now and then
				add(doctor.Unseen, "%s: the rule %s allows nothing: %s", w.Name, r.Rule, r.Problem)
				break
			}
		}
	}
	if len(p.Missing) == 0 && len(p.Workloads)+len(p.Restricted) > 0 {
		out = append(out, doctor.Finding{Check: "policy", Level: doctor.OK, Says: "all nodes concerned have acknowledged the rules"})
	}
	return out
}
