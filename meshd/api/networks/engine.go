package networks

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// scopeGlobal is the scope of networks whose plugin spans machines.
const scopeGlobal = "global"

// engineCreate hands the request for a network of the engine on, unless the swarm has one of that name. The request still has its body.
func (h *Handlers) engineCreate(w http.ResponseWriter, r *http.Request, name string, body []byte) error {
	ctx := r.Context()
	if n, noLeader := member.Network(ctx, h.Node, name); n != nil && n.Spec.Name == name {
		return cmp.Or(noLeader, error(nameTaken(name)))
	}
	if c, ok := member.ManagerOf(ctx, h.Node); ok && c.Store().IsDraft() { // the engine would create it for real
		return fault.New(http.StatusForbidden, "The network %s cannot be used with services. "+
			"Only networks scoped to the swarm can be used, such as those created with the overlay driver.", name)
	}
	if _, manager := h.Node.Manager(); manager { // the tasks on a removed network of this name may still be stopping
		old, err := h.Engine.Network(ctx, name)
		if err == nil && old.Name == name && old.Labels[netopt.Network] != "" {
			h.awaitPruned(ctx, old.Labels[netopt.Network], 6*pruneTimeout)
		}
	}
	translated, err := h.Engine.NetworkForEngine(r, body)
	if err != nil {
		return err
	}
	if translated != nil {
		r = wire.WithBody(r, translated)
	}
	status, header, response, err := h.Engine.Fetch(r)
	if err != nil {
		return err
	}
	var created struct{ ID string }
	if status == http.StatusCreated && json.Unmarshal(response, &created) == nil && member.InSwarm(h.Node.Status().State) {
		err = h.refuseGlobal(context.WithoutCancel(ctx), created.ID)
	}
	if err != nil {
		return err
	}
	return engine.WriteResponse(w, status, header, response)
}

// refuseGlobal removes a new network if its plugin has global scope, which only the result shows. Users take it for one of the cluster,
// but no service could use it.
func (h *Handlers) refuseGlobal(ctx context.Context, id string) error {
	n, _ := h.Engine.Network(ctx, id) // the engine has created it, so it stays if nothing is known against it
	if n.Scope != scopeGlobal {
		return nil
	}
	if err := h.Engine.Do(ctx, http.MethodDelete, "/networks/"+id, nil); err != nil {
		return err
	}
	return fault.Invalid("the network plugin %s has global scope, which meshd does not support; use the driver overlay", n.Driver)
}
