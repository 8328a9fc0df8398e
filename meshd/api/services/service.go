package services

import (
	"cmp"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/hide"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/preview"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func (h *Handlers) serviceList(w http.ResponseWriter, r *http.Request, c member.Control) error {
	f, err := wire.ParseFilters(r, "id", "name", "label", "mode", "runtime")
	if err != nil {
		return err
	}
	if err := f.CheckValues("mode", "replicated", "global", "replicated-job", "global-job"); err != nil {
		return err
	}
	status, err := wire.ParseBool(r, "status")
	if err != nil {
		return err
	}
	out := []swarm.Service{}
	c.Store().View(func(v *store.View) {
		for _, o := range v.Services() {
			if !f.MatchPrefix("id", o.ID) || !f.MatchPrefix("name", o.Spec.Name) || !f.MatchLabels("label", o.Spec.Labels) ||
				!f.Match("mode", deploy.ModeName(o.Spec.Mode)) || !f.Match("runtime", "container") {
				continue
			}
			item := view.Service(v.Whole(), o)
			if status {
				item.ServiceStatus = tasklife.ServiceStatus(o, v.TasksOfService(o.ID))
				if o.Asleep() { // scripts and monitors take 0/1 for a failure
					item.ServiceStatus.DesiredTasks = 0
				}
			}
			out = append(out, item)
		}
	})
	hide.CloseMiddlewares(r, out)
	wire.ReplyList(w, out)
	return nil
}

// scheduledService is a service with the state of its schedule, its image and its sleep. Newer clients also show fields that they do not
// know.
type scheduledService struct {
	swarm.Service
	Schedule      *store.Schedule `json:",omitempty"`
	LocalImage    *localImage     `json:",omitempty"`
	SleepingSince time.Time       `json:",omitzero"`
}

func (h *Handlers) serviceInspect(w http.ResponseWriter, r *http.Request, c member.Control) error {
	defaults, err := wire.ParseBool(r, "insertDefaults")
	if err != nil {
		return err
	}
	var out scheduledService
	err = lookup.View(c.Store(), func(v *store.View) error {
		o, err := lookup.Service(v, r.PathValue("id"))
		if err == nil {
			out = scheduledService{Service: view.Service(v.Whole(), o), Schedule: o.Schedule, LocalImage: localImageOf(v.Whole(), o)}
			if o.Asleep() {
				out.SleepingSince = o.Sleep.Since
			}
		}
		return err
	})
	if err != nil {
		return err
	}
	if wire.IsSet(r, "settings") {
		var settings any
		c.Store().View(func(v *store.View) { settings = preview.Settings(v, out.Service) })
		wire.Reply(w, http.StatusOK, settings)
		return nil
	}
	if defaults {
		c.Store().View(func(v *store.View) {
			out.Spec = spec.WithDefaults(out.Spec, volumes.DefaultOrder(cmp.Or(v.Service(out.ID), &store.Service{})))
		})
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}

func (h *Handlers) serviceCreate(w http.ResponseWriter, r *http.Request, c member.Control) error {
	want, err := serviceBody(w, r)
	if err != nil {
		return err
	}
	auth, err := wire.RegistryAuth(r)
	if err != nil {
		return err
	}
	if want.Name == "" {
		want.Name = randomName()
	}
	if err := spec.ValidateService(&want); err != nil {
		return err
	}
	spec.Normalize(&want)
	if err := h.checkLocalNetworks(r.Context(), c, &want); err != nil {
		return err
	}
	notes, err := h.Images.Admit(r, c, &want, nil)
	if err != nil {
		return err
	}
	id, failed := store.NewID(), h.failedLookup(&want)
	c.Store().View(func(v *store.View) { borrowImage(v, &want, failed) })
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		if err := spec.CheckNodePorts(tx.View, &want, nil, h.Ports); err != nil {
			return err
		}
		return deploy.Change{Spec: want, Auth: auth}.Create(tx, id, admit(c), time.Now().UTC())
	})
	if err != nil {
		return err
	}
	notes = append(notes, scaleNotes(c, &want, false)...)
	notes = append(notes, wire.Warnings(w)...)
	warnings := slices.Concat(h.warnings(r.Context(), c, &want), notes, imageWarnings(&want, failed))
	wire.Reply(w, http.StatusCreated, swarm.ServiceCreateResponse{ID: id, Warnings: warnings})
	return nil
}

// serviceRemove removes a service. The leader's control loops then stop its tasks.
func (h *Handlers) serviceRemove(w http.ResponseWriter, r *http.Request, c member.Control) error {
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		o, err := lookup.Service(tx.View, r.PathValue("id"))
		if err != nil {
			return err
		}
		tx.Remove(o)
		return nil
	})
	if err != nil {
		return err
	}
	return wire.ReplyOK(w)
}
