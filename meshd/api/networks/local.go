package networks

import (
	"cmp"
	"net/http"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
)

// localCreate creates a network of the swarm with a driver of the engine, which is local to each node (see
// store.Network.NodeLocal). The managers store only its spec. Each node's engine creates it when a task needs it.
func (h *Handlers) localCreate(w http.ResponseWriter, r *http.Request, c member.Control, req network.CreateRequest) error {
	req.Driver = cmp.Or(req.Driver, network.NetworkBridge)
	if err := spec.ValidateLocal(req); err != nil {
		return err
	}
	if err := h.checkEngineName(r.Context(), c, req.Name); err != nil {
		return err
	}
	n := spec.LocalSpec(req)
	var hosts []overlay.HostRoute // not checked for macvlan and ipvlan, which can use the subnet of the nodes
	if req.Driver == network.NetworkBridge {
		var err error
		if hosts, err = h.hostRoutes(r.Context(), c); err != nil {
			return err
		}
	}
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		if err := checkNameAndCount(tx.View, req.Name); err != nil {
			return err
		}
		if err := spec.CheckSubnets(n.Spec.IPAMOptions, tx.Networks(), hosts); err != nil {
			return err
		}
		if req.Driver == network.NetworkBridge {
			if err := spec.CheckNodes(n.Spec.IPAMOptions, tx.Nodes()); err != nil {
				return err
			}
		}
		if err := netpolicy.AdmitNetwork(tx.View, n); err != nil {
			return err
		}
		tx.Create(n)
		return nil
	})
	if err != nil {
		return err
	}
	var warning string
	if req.Driver != network.NetworkBridge && n.Spec.IPAMOptions != nil {
		warning = "each node allocates addresses of the subnet independently, so tasks on different nodes may get the same address; " +
			"see --config-from"
	}
	replyCreated(w, n, warning)
	return nil
}
