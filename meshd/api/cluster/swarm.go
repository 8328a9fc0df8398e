package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/view"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func (h *Handlers) swarmInspect(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	var out swarm.Swarm
	c.Store().View(func(v *store.View) {
		if cl := v.Cluster(); cl != nil {
			out = view.Swarm(cl)
		}
	})
	wire.Reply(w, http.StatusOK, out)
	return nil
}

func (h *Handlers) swarmInit(w http.ResponseWriter, r *http.Request) error {
	var req swarm.InitRequest
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	if st := h.Node.Status().State; member.InSwarm(st) && !req.ForceNewCluster {
		return fault.New(http.StatusServiceUnavailable, textActive)
	}
	if err := spec.ValidateInit(req); err != nil {
		return err
	}
	req.Spec.Labels = label.OnCluster.Stored(req.Spec.Labels)
	before, recovers := h.Node.Manager()
	if recovers { // a recovery cannot be undone, so its settings are tried first
		draft := before.Store().Draft()
		if err := addSettings(r.Context(), draft, draft.Local(), req); err != nil {
			return err
		}
	}
	id, err := h.Node.Init(r.Context(), req)
	if err != nil {
		return err
	}
	if recovers {
		apply := func(_ http.ResponseWriter, r *http.Request, c member.Control) error {
			return addSettings(r.Context(), c.Store(), c, req)
		}
		if err := member.OnManager(h.Node, apply)(w, r); err != nil {
			return fault.New(fault.Of(err).Status, "the swarm was recovered, but with its earlier settings: %v", err)
		}
	}
	wire.Reply(w, http.StatusOK, id)
	return nil
}

// joinTimeout limits how long a client waits until its node has joined.
const joinTimeout = 20 * time.Second

const textJoinTimeout = `Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the "docker info" command to see the current swarm status of your node.`

func (h *Handlers) swarmJoin(w http.ResponseWriter, r *http.Request) error {
	var req swarm.JoinRequest
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	if member.InSwarm(h.Node.Status().State) {
		return fault.New(http.StatusServiceUnavailable, textActive)
	}
	if err := spec.ValidateJoin(req); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), joinTimeout)
	defer cancel()
	if err := h.Node.Join(ctx, req); err != nil {
		if errors.Is(err, context.DeadlineExceeded) && member.InSwarm(h.Node.Status().State) {
			return fault.New(http.StatusServiceUnavailable, textJoinTimeout)
		}
		return err
	}
	return wire.ReplyOK(w)
}

func (h *Handlers) reconnect(r member.Request, req report.ReconnectRequest) (none endpoint.None, _ error) {
	if h.Reconnector == nil {
		return none, fault.New(http.StatusNotImplemented, "this daemon cannot reconnect")
	}
	return none, h.Reconnector.Reconnect(r.Context(), req)
}

func (h *Handlers) swarmLeave(w http.ResponseWriter, r *http.Request) error {
	if !member.InSwarm(h.Node.Status().State) {
		return fault.New(http.StatusServiceUnavailable, textNoSwarm)
	}
	force := wire.IsSet(r, "force")
	c, manager := h.Node.Manager()
	if manager && !force {
		if text := leaveWarning(c.Without(r.Context(), h.Node.Status().NodeID)); text != "" {
			return fault.New(http.StatusServiceUnavailable, "%s%s", textManager, text)
		}
	}
	err := h.Node.Leave(r.Context(), force)
	switch {
	case err == nil:
		return wire.ReplyOK(w)
	case manager && errdefs.IsFailedPrecondition(err): // another manager has failed since the check above
		return fault.New(http.StatusServiceUnavailable, "%s%v", textManager, err)
	}
	return err
}

const textManager = "You are attempting to leave the swarm on a node that is participating as a manager. "

// leaveWarning returns a warning if the swarm would lose its state or its quorum without this manager, or "" if
// the others can continue. Its arguments are the results of Control.Without.
func leaveWarning(rest consensus.Rest, err error) string {
	const tail = "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. Use `--force` to suppress this message."
	switch {
	case err != nil:
		return err.Error() + " " + tail
	case rest.Quorum():
		return ""
	case rest.Voters == 0:
		return "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message."
	}
	return fmt.Sprintf("Removing this node leaves %d managers out of %d. Without a Raft quorum your swarm will be inaccessible. ",
		rest.Voters-len(rest.Silent), rest.Voters+1) + tail
}

func (h *Handlers) swarmUnlockKey(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	var out swarm.UnlockKeyResponse
	c.Store().View(func(v *store.View) {
		if cl := v.Cluster(); cl != nil {
			out.UnlockKey = cl.UnlockKey
		}
	})
	wire.Reply(w, http.StatusOK, out)
	return nil
}

func (h *Handlers) swarmUnlock(w http.ResponseWriter, r *http.Request) error {
	var req swarm.UnlockRequest
	if err := wire.DecodeBody(w, r, &req); err != nil {
		return err
	}
	switch h.Node.Status().State {
	case swarm.LocalNodeStateLocked:
	case swarm.LocalNodeStateActive, swarm.LocalNodeStatePending, swarm.LocalNodeStateError:
		return fault.New(http.StatusConflict, "swarm is not locked")
	default:
		return fault.New(http.StatusServiceUnavailable, member.TextInactive)
	}
	if err := h.Node.Unlock(r.Context(), req.UnlockKey); err != nil {
		return err
	}
	return wire.ReplyOK(w)
}

// Error texts of Docker.
const (
	textActive  = `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`
	textNoSwarm = `This node is not part of a swarm`
)
