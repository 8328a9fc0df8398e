// Package rotation updates the services that use a secret or config when its data changes. It also removes unused
// versions of the data.
//
// The store keeps the versions, and package deploy records them in task templates. A rotation is therefore an ordinary
// service update.
//
// A rotation does not rerun a job or a service with the label mesh.once. The HTTP proxy always uses the current version
// of a secret.
package rotation

import (
	"maps"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Follows reports whether new data updates a service. That would run a job or a migration again, so these get it with their next update.
func Follows(s *store.Service) bool {
	return (!tasklife.IsJob(s.Spec.Mode) || s.Schedule != nil) && !order.Once(&s.Spec)
}

// Roll updates a service to the current version of a secret or config, also if it was rolled back from that. It does nothing if the
// service has that version, or does not exist.
func Roll(tx *store.Tx, serviceID, objectID string, now time.Time) error {
	s := tx.Service(serviceID)
	if s == nil {
		return nil
	}
	_, versions := tx.Payload(objectID)
	if number, uses := store.FileVersionsOf(s.Spec.TaskTemplate)[objectID]; !uses || number == versions.Current {
		return nil
	}
	old, want := *s, s.Spec
	old.FileChanges = maps.Clone(s.FileChanges)
	delete(old.FileChanges, objectID)
	want.TaskTemplate = deploy.ShownTemplate(tx.View, s)
	admitted := func(_ *store.View, spec *swarm.ServiceSpec, _ *store.Service) error { // when it was stored
		spec.Mode = s.Spec.Mode // a range that an earlier release has stored unchecked must not add a writer
		return nil
	}
	return deploy.Change{Spec: want}.Update(tx, &old, admitted, now)
}

// due returns the ID of a secret or config whose change has yet to update a service, or "" if there is none or the service has to wait.
//
// During a deploy, the service's own update may be on its way. If the deploy broke off, the new file may not suit the old image.
func due(v *store.View, s *store.Service) (objectID string) {
	for id, number := range store.FileVersionsOf(s.Spec.TaskTemplate) {
		o, versions := v.Payload(id)
		if o == nil || number == versions.Current || s.FileChanges[id] == versions.Changes {
			continue
		}
		if stack := stackOf(o); v.Deploying(stack) || stack == s.Stack() && brokeOff(v, stack) {
			return ""
		}
		objectID = id
	}
	if objectID == "" || !Follows(s) || v.Deploying(s.Stack()) {
		return ""
	}
	return objectID
}

func brokeOff(v *store.View, stack string) bool {
	all := v.DeploysOf(stack)
	return len(all) > 0 && all[len(all)-1].Incomplete
}

func stackOf(o store.Object) string {
	if s, ok := o.(*store.Secret); ok {
		return s.Spec.Labels[store.StackLabel]
	}
	return o.(*store.Config).Spec.Labels[store.StackLabel]
}
