package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/policies"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/doctor/arrival"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// policyFindings reports nodes that do not enforce network policy, and rules without effect. It returns nothing if there is no policy.
func policyFindings(ctx context.Context, c member.Control) (out []doctor.Finding) {
	add := func(level doctor.Level, format string, args ...any) {
		out = append(out, doctor.Finding{Check: "policy", Level: level, Says: fmt.Sprintf(format, args...), Advice: "meshctl policy ls has the details"})
	}
	p, err := policies.List(ctx, c, policies.Query{IfUsed: true})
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

// visitorFindings reports routes that are only partly protected, and services on addresses that no node has.
func visitorFindings(ctx context.Context, c member.Control) (out []doctor.Finding) {
	var services []*swarm.ServiceSpec
	c.Store().View(func(v *store.View) {
		for _, m := range spec.MixedRoutes(v) {
			out = append(out, doctor.Finding{Check: "routes", Level: doctor.Problem, Says: m.String(), Advice: "give these services the same value of that label"})
		}
		for _, s := range v.Services() {
			services = append(services, s.Active())
		}
	})
	return append(out, arrival.Addresses(ctx, c, services...)...)
}

// accessFindings reports what is open although it should be closed.
func accessFindings(ctx context.Context, c member.Control) (out []doctor.Finding) {
	const check, underWay = "access", 3 * time.Second
	late, _ := policies.Revocations(ctx, c, nil) // an error only means that the newest may be missing
	for _, n := range late {
		level := doctor.Problem
		if len(n.Changes) == 0 || n.Reason == report.LateUnconfirmed {
			level = doctor.Unseen
		}
		if n.Age > underWay || n.Reason == report.LateHeld || n.Reason == string(protocol.NodeDown) {
			out = append(out, doctor.Finding{Check: check, Level: level, Says: n.String(), Advice: n.Advice()})
		}
	}
	c.Store().View(func(v *store.View) {
		for _, s := range v.Services() {
			if err := spec.CheckRestrictedPorts(v, s.Active(), nil); err != nil {
				out = append(out, doctor.Finding{Check: check, Level: doctor.Problem, Says: fmt.Sprintf("service %s: %v", s.Spec.Name, err)})
			}
		}
	})
	return out
}

// httpsFindings checks the certificates of this node's proxy. All nodes share them.
func (h *Handlers) httpsFindings(ctx context.Context) []doctor.Finding {
	status, err := h.Proxy.Status(ctx)
	return doctor.HTTPS(status, err, time.Now())
}
