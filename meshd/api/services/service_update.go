package services

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/renames"
)

// serviceChange is a client's request to change a service.
type serviceChange struct {
	deploy.Change
	base uint64 // the service's version that the client has read
	// unsized is set if the client has named neither a number of replicas nor a range.
	unsized bool
}

func readServiceChange(w http.ResponseWriter, r *http.Request) (ch serviceChange, err error) {
	ch.Alone = !member.InDeploy(r.Context())
	if ch.base, err = wire.BaseVersion(r); err != nil {
		return ch, err
	}
	if ch.Auth, err = wire.RegistryAuth(r); err != nil {
		return ch, err
	}
	switch from := swarm.RegistryAuthSource(r.URL.Query().Get("registryAuthFrom")); from {
	case "", swarm.RegistryAuthFromSpec:
	case swarm.RegistryAuthFromPreviousSpec:
		ch.PreviousAuth = true
	default:
		return ch, fault.Invalid("unsupported registryAuthFrom value: %q", from)
	}
	switch v := r.URL.Query().Get("rollback"); v {
	case "", "none":
	case "previous":
		ch.Rollback = true
	default:
		return ch, fault.Invalid("unrecognized rollback option %q", v)
	}
	if ch.Spec, err = serviceBody(w, r); err != nil || ch.Rollback {
		return ch, err // the spec of a rollback was validated when the client sent it
	}
	if err := spec.ValidateUpdate(&ch.Spec); err != nil {
		return ch, err
	}
	ch.unsized = cmp.Or(ch.Spec.Mode.Replicated, &swarm.ReplicatedService{}).Replicas == nil && ch.Spec.Labels[label.Scale] == ""
	spec.Normalize(&ch.Spec)
	return ch, nil
}

// keepSize gives a spec without a number of replicas the configured one. A stopped service gets the number that it had.
func (ch *serviceChange) keepSize(v *store.View, ref string) {
	old, err := lookup.Service(v, ref)
	if err != nil || !ch.unsized || ch.Spec.Mode.Replicated == nil || old.Spec.Mode.Replicated == nil {
		return
	}
	ch.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(stopped.Replicas(&old.Spec))}
}

func (h *Handlers) serviceUpdate(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ch, err := readServiceChange(w, r)
	if err != nil {
		return err
	}
	c.Store().View(func(v *store.View) { ch.keepSize(v, r.PathValue("id")) })
	operated, err := ch.operate(r, c)
	if err != nil {
		return err
	}
	var notes, lifted []string
	if !ch.Rollback && !operated {
		if err := h.checkLocalNetworks(r.Context(), c, &ch.Spec); err != nil {
			return err
		}
		if notes, err = h.Images.Admit(r, c, &ch.Spec, storedSpec(c, r.PathValue("id"))); err != nil {
			return err
		}
	}
	sent, failed := ch.Spec, h.failedLookup(&ch.Spec)
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		old, err := lookup.Service(tx.View, r.PathValue("id"))
		if err != nil {
			return err
		}
		ch.Spec = keepImage(sent, old.Spec, failed)
		want := &ch.Spec
		if ch.Rollback && old.PreviousSpec != nil {
			want, notes = old.PreviousSpec, renames.LeftBehind(tx.View, old, &old.Spec.TaskTemplate, old.PreviousSpec)
		}
		if err := spec.CheckNodePorts(tx.View, want, &old.Spec, h.Ports); err != nil {
			return err
		}
		if !tx.Current(old, ch.base) {
			return store.ErrSequence
		}
		if !c.Store().IsDraft() { // a draft is judged as a whole
			lifted = netpolicy.Lifted(old.Spec.Name, netpolicy.Service(old).Policy(tx.View), netpolicy.Spec(want).Policy(tx.View))
			lifted = append(lifted, history.UndoneFor(tx.Visible(), old)...)
		}
		ch.ByHand = ch.scalesByHand(tx.View, old)
		return ch.Update(tx, old, admit(c), time.Now().UTC())
	})
	if err != nil {
		return err
	}
	if !ch.Rollback {
		notes = append(notes, scaleNotes(c, &ch.Spec, ch.ByHand)...)
	}
	notes = append(notes, wire.Warnings(w)...)
	warnings := slices.Concat(h.warnings(r.Context(), c, &ch.Spec), lifted, notes, imageWarnings(&ch.Spec, failed))
	wire.Reply(w, http.StatusOK, swarm.ServiceUpdateResponse{Warnings: warnings})
	return nil
}

// storedSpec returns nil if there is no such service.
func storedSpec(c member.Control, ref string) (found *swarm.ServiceSpec) {
	c.Store().View(func(v *store.View) {
		if s, err := lookup.Service(v, ref); err == nil {
			found = &s.Spec
		}
	})
	return found
}
