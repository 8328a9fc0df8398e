// Package runs handles API requests for one-off commands of services.
//
// A one-off command is a task that lives as long as the request that created it. The client first attaches to the task's container with a
// request that a manager forwards to the task's node. It then asks to start the command.
//
// The task reserves no resources, and does not mount volumes whose names contain the slot number. Updates and drains do not stop it, and a
// move of its volumes waits until it has ended.
package runs

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

const (
	// placePatience is how long a command waits while no node fits.
	placePatience = 3 * time.Second
	// removeTimeout limits the attempt to remove a task. If that fails, the task's lease expires.
	removeTimeout = 5 * time.Second
)

// Routes returns the routes of one-off commands.
func Routes(n member.Node, pins *pinning.Pinner) []wire.Route {
	create := func(w http.ResponseWriter, r *http.Request, c member.Control) error { return run(w, r, c, pins) }
	return []wire.Route{
		member.HandleRaw(n, report.Run.Spec, create),
		member.HandleRaw(n, report.RunTemplate.Spec, create),
		member.Handle(n, report.StartRun, start),
		member.Handle(n, report.RenewRun, renew),
	}
}

func start(r member.Request, none endpoint.None) (endpoint.None, error) {
	return none, change(r.Context(), r.Control, r.ID(), func(t *store.Task) { t.OneOff.Attached = true })
}

func renew(r member.Request, none endpoint.None) (endpoint.None, error) {
	return none, change(r.Context(), r.Control, r.ID(), func(t *store.Task) { t.OneOff.Renewals++ })
}

func change(ctx context.Context, c member.Control, id string, edit func(*store.Task)) error {
	return store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		t := tx.Visible().Task(id)
		if t == nil || t.OneOff == nil {
			return fault.New(http.StatusNotFound, "no such one-off command: %.64s", id)
		}
		next := *t
		next.OneOff = new(*t.OneOff)
		edit(&next)
		tx.Update(&next)
		return nil
	})
}

// run creates a task, streams its states, and removes it when the client disconnects.
func run(w http.ResponseWriter, r *http.Request, c member.Control, pins *pinning.Pinner) error {
	var req report.RunRequest
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	if err := prepareTemplate(r, c, pins, &req); err != nil {
		return err
	}
	id := store.NewID()
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), removeTimeout)
		defer cancel()
		// The credential may have ended.
		_ = change(ctx, member.Unscoped(c), id, func(t *store.Task) { t.DesiredState = swarm.TaskStateRemove }) // see removeTimeout
	}()
	ctx, cancel := context.WithTimeout(r.Context(), member.ManagerTimeout)
	defer cancel()
	var warnings []string
	err := store.Transact(ctx, c.Store(), c, func(tx *store.Tx) (err error) {
		warnings, err = create(tx, id, r.PathValue("id"), req)
		return err
	})
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	send := func(s report.RunStatus) {
		s.TaskID = id
		_ = cmp.Or(json.NewEncoder(w).Encode(s), http.NewResponseController(w).Flush()) // a failure ends the request's context
	}
	send(report.RunStatus{})
	for _, text := range warnings {
		send(report.RunStatus{Note: "Warning: " + text})
	}
	if follow(r.Context(), c.Store(), id, send) { // the client may still be reading the output
		_ = c.Store().Await(r.Context(), func(v *store.View) bool { return v.Task(id) == nil })
	}
	return nil
}

// follow sends each new status of a task until the last one, and reports whether the command has exited.
func follow(ctx context.Context, st *store.Store, id string, send func(report.RunStatus)) bool {
	var last, next report.RunStatus
	for unfit := false; !last.Exited && last.Error == ""; last = next {
		wait, cancel := ctx, func() {}
		if unfit {
			wait, cancel = context.WithTimeout(ctx, placePatience)
		}
		err := st.Await(wait, func(v *store.View) bool {
			t := v.Task(id)
			next, unfit = statusOf(v, t), t != nil && !tasklife.Placed(t) && tasklife.Problem(t) != ""
			return next != last
		})
		cancel()
		switch {
		case ctx.Err() != nil:
			return false
		case err != nil:
			next = report.RunStatus{Error: "the command did not run: " + last.Note}
		case unfit && next.Error == "":
			continue
		}
		send(next)
	}
	return last.Exited
}

func statusOf(v *store.View, t *store.Task) (s report.RunStatus) {
	if t == nil || v.Service(t.ServiceID) == nil || tasklife.Before(swarm.TaskStateComplete, t.DesiredState) {
		s.Error = "the command was given up: its service was removed, its node or volume is unavailable, or this client was silent for too long"
		return s
	}
	state, c := t.Status.State, t.Status.ContainerStatus
	if c != nil && !tasklife.Before(state, swarm.TaskStateReady) {
		s.NodeID, s.ContainerID, s.ExitCode = t.NodeID, c.ContainerID, c.ExitCode
	}
	switch {
	case !tasklife.Ended(t):
		s.Started, s.Note = state == swarm.TaskStateRunning, t.Status.Err
	case state == swarm.TaskStateComplete, state == swarm.TaskStateFailed && s.ExitCode > 0 && !t.Why().Has(reasons.StartFailed):
		s.Started, s.Exited = true, true
	default:
		s.Error = cmp.Or(t.Status.Err, "the node has stopped the command")
	}
	return s
}
