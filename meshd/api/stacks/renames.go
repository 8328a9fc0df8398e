package stacks

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// include counts services of the stack as a part of the deploy's file, although the client will not send them.
func (d *draft) include(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	err := store.Transact(ctx, d.state, d, func(tx *store.Tx) error {
		for _, s := range history.Services(tx.View, d.deploy.Stack) {
			if slices.Contains(names, s.Spec.Name) {
				next := *s
				next.SentIn = d.deploy.ID
				tx.Update(&next)
			}
		}
		return nil
	})
	d.steps = append(d.steps, d.state.TakeSteps()...)
	return err
}

// checkRenames judges a draft that has the whole stack. It refuses a second writer, and warns of volumes that start empty.
func (d *draft) checkRenames() (warnings []string, err error) {
	err = lookup.View(d.state, func(v *store.View) error {
		for _, s := range history.Services(v, d.deploy.Stack) {
			if s.SentIn != d.deploy.ID {
				continue
			}
			if all := renames.Conflicts(v.Whole(), s); len(all) > 0 {
				return d.refuse(all[0])
			}
			var before *swarm.ServiceSpec
			d.before.View(func(v *store.View) {
				if old := v.Service(s.ID); old != nil {
					before = &old.Spec
				}
			})
			warnings = append(warnings, renames.Warnings(v, s, before, time.Now())...)
		}
		return nil
	})
	return warnings, err
}

func (d *draft) refuse(c renames.Conflict) error {
	if d.deploy.Restores != 0 {
		return fault.New(http.StatusConflict, "cannot return to deploy %d, so nothing was changed: services %s and %s would both write to %s; "+
			"choose another deploy, or deploy a stack file", d.deploy.Restores, c.Service.Spec.Name, c.Former.Spec.Name, c.Data)
	}
	return fault.New(http.StatusConflict, "%s: %s. The stack was not changed", c, c.Advice())
}
