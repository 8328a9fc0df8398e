package cluster

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// serviceChange is a request to change a service. Its tasks are replaced later, by the leader (orchestrator/services/update.go).
type serviceChange struct {
	base     uint64 // the service's version that the client has read
	spec     swarm.ServiceSpec
	auth     string // registry credentials in the request's header, or ""
	authFrom swarm.RegistryAuthSource
	rollback bool
}

func readServiceChange(w http.ResponseWriter, r *http.Request) (ch serviceChange, err error) {
	if ch.base, err = wire.BaseVersion(r); err != nil {
		return ch, err
	}
	if ch.auth, err = wire.RegistryAuth(r); err != nil {
		return ch, err
	}
	switch from := swarm.RegistryAuthSource(r.URL.Query().Get("registryAuthFrom")); from {
	case "", swarm.RegistryAuthFromSpec:
		ch.authFrom = swarm.RegistryAuthFromSpec
	case swarm.RegistryAuthFromPreviousSpec:
		ch.authFrom = from
	default:
		return ch, fault.Invalid("unsupported registryAuthFrom value: %q", from)
	}
	switch v := r.URL.Query().Get("rollback"); v {
	case "", "none":
	case "previous":
		ch.rollback = true
	default:
		return ch, fault.Invalid("unrecognized rollback option %q", v)
	}
	if ch.spec, err = serviceBody(w, r); err != nil || ch.rollback {
		return ch, err // the spec of a rollback was validated when the client sent it
	}
	if err := spec.ValidateUpdate(&ch.spec); err != nil {
		return ch, err
	}
	spec.Normalize(&ch.spec)
	return ch, nil
}

func (h *Handlers) serviceUpdate(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ch, err := readServiceChange(w, r)
	if err != nil {
		return err
	}
	if !ch.rollback {
		if err := h.checkLocalNetworks(r.Context(), c, &ch.spec); err != nil {
			return err
		}
	}
	now, sent, failed := time.Now().UTC(), ch.spec, h.failedLookup(&ch.spec)
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		old, err := lookup.Service(tx.View, r.PathValue("id"))
		if err != nil {
			return err
		}
		ch.spec = keepImage(sent, old.Spec, failed)
		want := &ch.spec
		if ch.rollback && old.PreviousSpec != nil {
			want = old.PreviousSpec
		}
		if err := spec.CheckNodePorts(tx.View, want, &old.Spec, h.Ports); err != nil {
			return err
		}
		return ch.apply(tx, old, now)
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, swarm.ServiceUpdateResponse{Warnings: append(warnings(c, &ch.spec), imageWarnings(&ch.spec, failed)...)})
	return nil
}

// apply stores the service with its new and its previous spec, and a new version of the task template if
// necessary.
func (ch serviceChange) apply(tx *store.Tx, old *store.Service, now time.Time) error {
	if !tx.Current(old, ch.base) {
		return store.ErrSequence
	}
	want := ch.spec
	next := *old
	next.UpdateStatus = nil
	if ch.rollback {
		if old.PreviousSpec == nil {
			return fault.Invalid("service %s does not have a previous spec", old.ID)
		}
		want = *old.PreviousSpec
		if !spec.IsJob(want.Mode) { // a job starts a new run instead of a rolling update
			next.UpdateStatus = &swarm.UpdateStatus{
				State: swarm.UpdateStateRollbackStarted, StartedAt: &now, Message: "manually requested rollback",
			}
		}
	}
	switch {
	case want.Name != old.Spec.Name:
		return fault.New(http.StatusNotImplemented, "renaming services is not supported")
	case spec.ModeName(want.Mode) != spec.ModeName(old.Spec.Mode):
		return fault.New(http.StatusNotImplemented, "service mode change is not allowed")
	}
	if err := spec.CheckNewViolations(&want, old); err != nil {
		return err
	}
	if err := spec.Resolve(tx.View, &want, old.ID); err != nil {
		return err
	}
	previous := old.Spec
	next.Spec, next.PreviousSpec = want, &previous
	if u := old.UpdateStatus; u != nil && u.CompletedAt == nil && equalJSON(want, old.Spec) {
		next.PreviousSpec = old.PreviousSpec // a repeated deploy must not make the unfinished version the one to roll back to
	}
	if err := updateJob(&next, old, now); err != nil {
		return err
	}
	ch.applyTemplate(tx, old, &next)
	tx.Update(&next)
	return nil
}

// applyTemplate stores a new version of the task template if it has changed, which replaces all tasks. So do
// new ports in mode host, because the choice of a task's node depends on them, and the first or last port in mode
// ingress on network bridge, because the tasks' default route does. If only the credentials have changed,
// it adds them to the current version for later tasks, and running tasks stay.
func (ch serviceChange) applyTemplate(tx *store.Tx, old, next *store.Service) {
	current := tx.Spec(old.ID, old.SpecVersion)
	auth := ch.auth
	if auth == "" {
		auth = storedAuth(tx.View, old, ch.authFrom)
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
	tx.Create(&store.Spec{ServiceID: old.ID, Number: next.SpecVersion, Template: next.Spec.TaskTemplate, RegistryAuth: auth})
}

// sameTasks reports whether tasks of one spec can stay under the other.
func sameTasks(a, b *swarm.ServiceSpec) bool {
	return equalJSON(a.TaskTemplate, b.TaskTemplate) && slices.Equal(spec.HostPorts(*a), spec.HostPorts(*b)) &&
		(!protocol.OnBridge(b.TaskTemplate) || protocol.UsesIngress(a.EndpointSpec) == protocol.UsesIngress(b.EndpointSpec))
}

// interruptedVersion returns the version that an unfinished update was replacing, if want returns to it. Its tasks can then stay.
// Otherwise it returns nil.
func interruptedVersion(v *store.View, s *store.Service, want *swarm.ServiceSpec) (found *store.Spec) {
	u := s.UpdateStatus
	if u == nil || u.CompletedAt != nil || s.PreviousSpec == nil || !sameTasks(s.PreviousSpec, want) {
		return nil
	}
	for _, o := range v.SpecsOf(s.ID) {
		if o.Number < s.SpecVersion && equalJSON(o.Template, want.TaskTemplate) && (found == nil || o.Number > found.Number) {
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

// storedAuth returns the registry credentials that the client sent with the current or the previous spec, or "".
func storedAuth(v *store.View, s *store.Service, from swarm.RegistryAuthSource) string {
	current := v.Spec(s.ID, s.SpecVersion)
	if from == swarm.RegistryAuthFromPreviousSpec && s.PreviousSpec != nil {
		var found *store.Spec
		for _, o := range v.SpecsOf(s.ID) {
			if equalJSON(o.Template, s.PreviousSpec.TaskTemplate) && (found == nil || o.Number > found.Number) {
				found = o
			}
		}
		if found != nil {
			return found.RegistryAuth
		}
	}
	if current != nil {
		return current.RegistryAuth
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
