package stacks

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// review judges a draft that has the whole stack: its renames, its shared routes, and the network policy and rotations that it undoes.
func (d *draft) review() ([]string, error) {
	warnings, err := d.checkRenames()
	d.before.View(func(before *store.View) {
		d.state.View(func(after *store.View) {
			warnings = append(warnings, history.Undone(before, after, &d.deploy)...)
			for _, s := range history.Services(after, d.deploy.Stack) {
				if old := before.Service(s.ID); old != nil {
					warnings = append(warnings, netpolicy.Lifted(s.Spec.Name, netpolicy.Service(old).Policy(before), netpolicy.Spec(&s.Spec).Policy(after))...)
					if d.deploy.Restores != 0 {
						warnings = append(warnings, renames.LeftBehind(before, old, &old.Spec.TaskTemplate, &s.Spec)...)
					}
				}
			}
		})
	})
	slices.Sort(warnings)
	return warnings, cmp.Or(err, checkSharedRoutes(d.before, d.state))
}

func checkSharedRoutes(from, to *store.Store) (err error) {
	from.View(func(before *store.View) {
		to.View(func(after *store.View) { err = spec.CheckSharedRoutes(before.Whole(), after.Whole()) })
	})
	return err
}
