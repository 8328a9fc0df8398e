package stacks

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/preview"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
)

// checkStack returns an error if a stack does not exist.
func checkStack(c member.Control, stack string) error {
	return lookup.View(c.Store(), func(v *store.View) error {
		if len(v.DeploysOf(stack)) == 0 && len(history.Services(v, stack)) == 0 {
			return fault.NotFound("stack", stack)
		}
		return nil
	})
}

func (h *Handlers) history(r member.Request) ([]report.Deploy, error) {
	c, stack := r.Control, r.ID()
	if err := checkStack(c, stack); err != nil {
		return nil, err
	}
	diff, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("diff"), "0"), 10, 64)
	if err != nil {
		return nil, fault.Invalid("the parameter diff must be the number of a deploy")
	}
	// A diff has the options of drivers in a form that package hide does not know.
	if err := access.UserOf(r.Context()).Require(access.Operate, "the diff of a deploy"); diff > 0 && err != nil {
		return nil, err
	}
	awaitClosed(r.Context(), c, stack)
	var out []report.Deploy
	c.Store().View(func(v *store.View) {
		previous := &store.Deploy{}
		for _, d := range v.DeploysOf(stack) {
			images := map[string]string{}
			for name, digest := range d.Services {
				images[name] = v.Revision(digest).Spec.TaskTemplate.ContainerSpec.Image
			}
			out = append(out, report.Deploy{
				Number: d.Number, Time: d.CreatedAt, Author: d.Author, Restores: d.Restores,
				Open: d.Open, Incomplete: d.Incomplete, Unfinished: history.Unfinished(v, d), Changed: d.Changed, Images: images,
				Result: string(d.Result), Why: d.Why, Awaits: d.Awaits, ChangedBefore: d.Drift,
			})
			if d.Open {
				continue
			}
			if d.Number == diff && (diff == 1 || previous.Number > 0) {
				out[len(out)-1].Diff = new(preview.Between(v, previous, d))
			}
			previous = d
		}
		if len(out) > 0 && !v.Deploying(stack) {
			out[len(out)-1].ChangedSince = history.Drift(v, stack)
		}
	})
	return out, nil
}

func (h *Handlers) rollback(r member.Request, req report.RollbackRequest) (out report.Rollback, _ error) {
	c := r.Control
	d, err := h.draftRollback(r.Context(), c, h.newDeploy(r.Request, c, r.ID()), req.Number)
	if err != nil {
		return out, err
	}
	warnings, err := d.review()
	if err != nil {
		return out, err
	}
	out.Number = d.deploy.Restores
	if req.DryRun {
		out.Plan, err = preview.Plan(r.Context(), d.before, d.state)
	} else {
		out.Plan, err = preview.Compare(d.before, d.state), d.commit(r.Context())
		c.Store().View(func(v *store.View) { out.Services = unfinished(v, d.deploy.Stack, out.Plan) })
	}
	out.Plan.Warnings = append(out.Plan.Warnings, warnings...)
	return out, err
}

// draftRollback returns a finished draft in which a stack has returned to the deploy with a number.
func (h *Handlers) draftRollback(ctx context.Context, c member.Control, deploy store.Deploy, number uint64) (*draft, error) {
	if err := checkStack(c, deploy.Stack); err != nil {
		return nil, err
	}
	if !awaitClosed(ctx, c, deploy.Stack) {
		return nil, fault.New(http.StatusConflict, "a client is deploying stack %s: try again in a moment", deploy.Stack)
	}
	var to *store.Deploy
	err := lookup.View(c.Store(), func(v *store.View) (err error) { to, err = history.Target(v, deploy.Stack, number); return err })
	if err != nil {
		return nil, err
	}
	if u := access.UserOf(ctx); u.Restricted() { // checkStack has found the stack among the user's
		u.Stacks = []string{deploy.Stack}
		c = member.Scoped(c, scope.Scope{User: u, Rollback: true})
	}
	deploy.Restores = to.Number
	d, err := newDraft(ctx, c, deploy)
	if err != nil {
		return nil, err
	}
	if err := bookOf(d).Restore(ctx, to, h.admit); err != nil {
		status := http.StatusConflict
		if errdefs.IsPermissionDenied(err) {
			status, err = http.StatusForbidden, cmp.Or(h.lackingIn(ctx, c, to), err)
		}
		return nil, fault.New(status, "cannot return to deploy %d, so nothing was changed: %v", to.Number, err)
	}
	d.steps = d.state.TakeSteps()
	return d, d.finish(ctx)
}

// admit is the deploy.Admit for specs from the history.
func (h *Handlers) admit(v *store.View, want *swarm.ServiceSpec, old *store.Service) error {
	var before *swarm.ServiceSpec
	if old != nil {
		before = &old.Spec
	}
	if err := spec.CheckNodePorts(v, want, before, h.Ports); err != nil {
		return err
	}
	return spec.Admit(v, want, old)
}

// unfinished returns the services of a stack that a plan changes, or that are still being updated.
func unfinished(v *store.View, stack string, p report.Plan) (out []swarm.Service) {
	for _, s := range history.Services(v, stack) {
		changed := slices.ContainsFunc(p.Objects, func(o report.ObjectPlan) bool { return o.Kind == string(s.Kind()) && o.Name == s.Spec.Name })
		if changed || s.UpdateStatus != nil && s.UpdateStatus.CompletedAt == nil {
			out = append(out, view.Service(v, s))
		}
	}
	return out
}
