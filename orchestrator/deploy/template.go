package deploy

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// applyTemplate stores a new version of the task template if it has changed, which replaces all tasks. So do new hooks,
// new ports in mode host, because the choice of a task's node depends on them, and the first or last port in mode
// ingress on network bridge, because the tasks' default route does. If only the credentials have changed,
// it adds them to the current version for later tasks, and running tasks stay.
func (ch Change) applyTemplate(tx *store.Tx, old, next *store.Service) {
	current := tx.Spec(old.ID, old.SpecVersion)
	auth := ch.Auth
	if auth == "" || ch.Rollback && !registries.Same(old.Spec.TaskTemplate, next.Spec.TaskTemplate) { // clients send those of the current image
		auth = storedAuth(tx.View, old, next.Spec.TaskTemplate, ch.PreviousAuth)
	}
	if current == nil || !sameTasks(&old.Spec, &next.Spec) {
		current = interruptedVersion(tx.View, old, &next.Spec)
	}
	if current != nil {
		next.SpecVersion = current.Number
		if auth != current.RegistryAuth {
			fresh := *current
			fresh.RegistryAuth = auth
			tx.Update(&fresh)
		}
		return
	}
	next.SpecVersion = nextSpecNumber(tx.View, old.ID)
	tx.Create(&store.Spec{
		ServiceID: old.ID, Number: next.SpecVersion, Template: next.Spec.TaskTemplate, RegistryAuth: auth,
		Base: baseOf(tx.View, old, next.Spec), Digest: ch.digestFor(tx.View, old, &next.Spec),
	})
}

// digestFor returns store.Spec.Digest for the version that follows the current one of a service. A rollback, new files and a project keep
// their image. Other updates resolve the tag again, since panels deploy a new image in that way.
func (ch Change) digestFor(v *store.View, old *store.Service, want *swarm.ServiceSpec) string {
	from, was, is := v.Spec(old.ID, old.SpecVersion), &old.Spec.TaskTemplate, &want.TaskTemplate
	restarts := stopped.Is(&old.Spec) || want.Labels[label.Restarted] == strconv.FormatUint(is.ForceUpdate, 10)
	switch {
	case ch.Rollback:
		from = previousVersion(v, old, math.MaxUint64)
	case OnlyFilesDiffer(old.Spec, *want):
	case !label.InProject(is.ContainerSpec), was.ContainerSpec.Image != is.ContainerSpec.Image, was.ForceUpdate != is.ForceUpdate && !restarts:
		return ""
	}
	return cmp.Or(from, &store.Spec{}).Digest
}

// sameTasks reports whether tasks of one spec can stay under the other.
func sameTasks(a, b *swarm.ServiceSpec) bool {
	return equalJSON(a.TaskTemplate, b.TaskTemplate) && slices.Equal(protocol.HostPorts(a.EndpointSpec), protocol.HostPorts(b.EndpointSpec)) &&
		a.Labels[label.PreStart] == b.Labels[label.PreStart] &&
		(!protocol.OnBridge(b.TaskTemplate) || protocol.UsesIngress(a.EndpointSpec) == protocol.UsesIngress(b.EndpointSpec))
}

// keepUnlimitedAttempts returns old if want differs only in how it says that restarts are unlimited, and otherwise want. For
// "restart: on-failure", some versions of Docker's client send 0 attempts, and others send none.
func keepUnlimitedAttempts(want, old swarm.TaskSpec) swarm.TaskSpec {
	normal := func(t swarm.TaskSpec) swarm.TaskSpec {
		if p := t.RestartPolicy; p != nil && p.MaxAttempts == nil {
			t.RestartPolicy = new(*p)
			t.RestartPolicy.MaxAttempts = new(uint64(0))
		}
		return t
	}
	if equalJSON(normal(want), normal(old)) {
		return old
	}
	return want
}

// interruptedVersion returns the version that an unfinished update was replacing, if want returns to it. Its tasks can then stay.
// Otherwise it returns nil.
func interruptedVersion(v *store.View, s *store.Service, want *swarm.ServiceSpec) *store.Spec {
	u := s.UpdateStatus
	if u == nil || u.CompletedAt != nil || s.PreviousSpec == nil || !sameTasks(s.PreviousSpec, want) {
		return nil
	}
	if s.Hold != nil {
		return v.Spec(s.ID, s.Hold.Serving)
	}
	return previousVersion(v, s, s.SpecVersion)
}

// replacesFailure reports whether want is another new version after one that has failed. A rollback must then skip the failed one.
func replacesFailure(s *store.Service, want *swarm.ServiceSpec) bool {
	paused := s.UpdateStatus != nil && s.UpdateStatus.State == swarm.UpdateStatePaused && s.PreviousSpec != nil
	byDefault := want.UpdateConfig == nil || want.UpdateConfig.FailureAction == ""
	return paused && byDefault && !sameTasks(s.PreviousSpec, want) && !sameTasks(&s.Spec, want)
}

// previousVersion returns the newest version below a number that has the template of the service's previous spec, or nil.
func previousVersion(v *store.View, s *store.Service, below uint64) (found *store.Spec) {
	for _, o := range v.SpecsOf(s.ID) {
		if o.Number < below && equalJSON(o.Template, s.PreviousSpec.TaskTemplate) && (found == nil || o.Number > found.Number) {
			found = o
		}
	}
	return found
}

// nextSpecNumber returns the number for the next version of a service's task template. It is higher than all
// existing numbers. The service's current number may be lower after a rollback.
func nextSpecNumber(v *store.View, serviceID string) uint64 {
	var highest uint64
	for _, o := range v.SpecsOf(serviceID) {
		highest = max(highest, o.Number)
	}
	return highest + 1
}

// storedAuth returns the credentials of the current or else the previous spec, if they are for the registry of want, and otherwise "".
func storedAuth(v *store.View, s *store.Service, want swarm.TaskSpec, previousFirst bool) string {
	versions := []*store.Spec{v.Spec(s.ID, s.SpecVersion)}
	if s.PreviousSpec != nil && (previousFirst || !registries.Same(s.Spec.TaskTemplate, want)) {
		versions = slices.Insert(versions, 0, previousVersion(v, s, math.MaxUint64))
	}
	for _, version := range versions {
		if version != nil && registries.Same(version.Template, want) {
			return version.RegistryAuth
		}
	}
	return ""
}

// equalJSON reports whether two specs are equal. It compares them as JSON, because a missing list
// and an empty list have the same meaning.
func equalJSON[T any](a, b T) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}
