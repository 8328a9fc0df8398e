package history

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
)

// migrates reports whether a new version of a service runs something to completion, or waits for that.
func migrates(s *swarm.ServiceSpec) bool {
	after, _ := order.ParseAfter(s.Labels[label.After]) // the API rejects invalid labels
	return s.Labels[label.PreStart] != "" || order.Once(s) ||
		slices.ContainsFunc(after, func(d order.Dependency) bool { return d.Condition == order.Completed })
}

// checkMigrations returns an error if a rollback to d could start code whose migration has never run.
func checkMigrations(v *store.View, d *store.Deploy) error {
	if !d.Incomplete && !Unfinished(v, d) {
		return nil
	}
	for _, digest := range d.Services {
		if migrates(&v.Revision(digest).Spec) {
			return errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(
				"deploy %d was not rolled out, and a rollback would skip its hooks and migrations: deploy its files again", d.Number))
		}
	}
	return nil
}

// LacksMigration reports whether one of the services that a client has sent waits for a migration of its stack that the client has not
// sent. The run of an earlier deploy would then pass for the new one.
func (b Book) LacksMigration(sent []string) (lacks bool) {
	b.Store.View(func(v *store.View) {
		lacks = slices.ContainsFunc(sent, func(name string) bool {
			s := v.ServiceByName(name)
			return s != nil && order.Waits(s) && slices.ContainsFunc(order.Dependencies(s), func(d order.Dependency) bool {
				other := d.Find(s, v.ServiceByName)
				return other != nil && other.Stack() == s.Stack() && !slices.Contains(sent, other.Spec.Name) &&
					(d.Condition == order.Completed || migrates(&other.Spec))
			})
		})
	})
	return lacks
}

// blocks reports whether a service waits for the rest of a deploy that broke off. Without the entry, the leader would start it.
func blocks(v *store.View, d *store.Deploy) bool {
	return d.Incomplete && slices.ContainsFunc(Services(v, d.Stack), func(s *store.Service) bool {
		return order.Waits(s) && s.Hold.Since.Equal(d.CreatedAt)
	})
}
