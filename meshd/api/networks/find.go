package networks

import (
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// isEngines reports whether ref stands for a network that only the engine has. A full name or ID wins over the beginning of an ID, whoever
// has the network. Only for such a beginning does it wait for the leader.
func (h *Handlers) isEngines(ctx context.Context, ref string) (bool, error) {
	if known, _ := member.KnownNetwork(ctx, h.Node, ref); isNamed(known, ref) {
		return false, nil
	}
	local, err := h.Engine.Network(ctx, ref)
	unknown := err != nil && fault.Of(err).Status != http.StatusNotFound
	found := err == nil && local.Labels[netopt.Network] == ""
	if !unknown && (!found || engine.Names(local, ref)) {
		return found, nil
	}
	n, storeErr := member.Network(ctx, h.Node, ref)
	switch {
	case isNamed(n, ref), unknown && (n == nil || len(ref) >= engine.ShortID):
		return false, nil
	case unknown: // the engine may have a network with that name
		return false, err
	case n != nil || isAmbiguous(storeErr):
		return false, fault.Invalid("network %s is ambiguous: several IDs begin with it", ref)
	}
	return true, nil
}

// isNamed reports whether ref is the full name or ID of n, which may be nil.
func isNamed(n *store.Network, ref string) bool {
	return n != nil && (n.ID == ref || n.Spec.Name == ref)
}

func isAmbiguous(err error) bool { return err != nil && fault.Of(err).Status == http.StatusBadRequest }
