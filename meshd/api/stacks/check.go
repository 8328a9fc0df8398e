package stacks

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/access/scope"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

func (h *Handlers) check(r member.Request, in report.StackCheck) (out report.StackChecked, _ error) {
	err := cmp.Or(scope.Need(access.UserOf(r.Context()), access.Deployer, r.ID(), "a deploy"),
		spec.CheckObjectCount("service", len(in.Services)-1, limits.Services))
	if err != nil {
		return out, err
	}
	r.Control.Store().View(func(v *store.View) { err = h.lacking(v, access.UserOf(r.Context()), r.ID(), in) })
	if err != nil {
		out.Refusal = err.Error()
	}
	return out, nil
}

// lacking returns the error of allow.Stack. It skips the services that are invalid, which the deploy reports.
func (h *Handlers) lacking(v *store.View, u access.User, stack string, in report.StackCheck) error {
	if !u.Restricted() {
		return nil
	}
	intent := allow.Intent{Stack: stack, Builds: in.Builds, Refused: in.Refused, Prune: in.Prune}
	for _, s := range in.Services {
		if c := s.TaskTemplate.ContainerSpec; c != nil {
			s.TaskTemplate.ContainerSpec = new(*c)
			s.TaskTemplate.ContainerSpec.Secrets, s.TaskTemplate.ContainerSpec.Configs = nil, nil
		}
		var before *swarm.ServiceSpec
		if old := v.ServiceByName(s.Name); old != nil {
			before = &old.Spec
		}
		if spec.ValidateUpdate(&s) != nil {
			continue
		}
		if err := spec.CheckNodePorts(v.Whole(), &s, before, h.Ports); err != nil { // no grant would help
			return err
		}
		intent.Services = append(intent.Services, s)
	}
	return allow.Stack(v, u, intent)
}

// lackingIn is lacking for a deploy of the history.
func (h *Handlers) lackingIn(ctx context.Context, c member.Control, to *store.Deploy) error {
	return lookup.View(c.Store(), func(v *store.View) error {
		in := report.StackCheck{Prune: true}
		for _, digest := range to.Services {
			if r := v.Revision(digest); r != nil {
				s := r.Spec
				gone := func(a swarm.NetworkAttachmentConfig) bool { return v.Whole().Network(a.Target) == nil }
				s.TaskTemplate.Networks = slices.DeleteFunc(slices.Clone(s.TaskTemplate.Networks), gone)
				in.Services = append(in.Services, s)
			}
		}
		return h.lacking(v, access.UserOf(ctx), to.Stack, in)
	})
}
