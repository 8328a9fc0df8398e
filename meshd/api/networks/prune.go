package networks

import (
	"encoding/json"
	"maps"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/internal/timestamp"
	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// prune removes unused networks of the engine and, as in Docker only on managers, of the swarm. It excludes networks of the
// swarm from the engine's prune, because they may be in use on other nodes. While the engine is in a Docker swarm, its own networks stay.
func (h *Handlers) prune(w http.ResponseWriter, r *http.Request, f wire.Filters) error {
	local := maps.Clone(f)
	if len(local["label!"]) == 0 { // the engine spares only what has all of these labels
		local["label!"] = []string{netopt.Network}
	}
	if h.Engine.InDockerSwarm(r.Context()) { // it would also remove networks of that swarm, on all its nodes
		local["label"] = append(local["label"], local["label!"]...)
	}
	r = engine.WithFilters(r, local)
	c, manager := h.Node.Manager()
	if !manager {
		return h.Engine.Forward(w, r)
	}
	before, err := pruneLimit(f) // before the engine removes anything
	if err != nil {
		return err
	}
	status, header, body, err := h.Engine.Fetch(r)
	if err != nil {
		return err
	}
	var report network.PruneReport
	if status != http.StatusOK || json.Unmarshal(body, &report) != nil {
		return engine.WriteResponse(w, status, header, body) // invalid filters, for example
	}
	if member.CatchUp(r.Context(), c) != nil { // as in Docker, the report has what was possible
		return engine.WriteResponse(w, status, header, body)
	}
	return member.OnManager(h.Node, func(w http.ResponseWriter, r *http.Request, c member.Control) error {
		removed, err := pruneNetworks(r, c, f, before)
		if err != nil {
			return err
		}
		report.NetworksDeleted = append(report.NetworksDeleted, removed...)
		wire.Reply(w, http.StatusOK, report)
		return nil
	})(w, r)
}

// pruneLimit returns the time of the filter "until", or the present if there is none. The engine refuses more than one value.
func pruneLimit(f wire.Filters) (time.Time, error) {
	if len(f["until"]) == 0 {
		return time.Now(), nil
	}
	limit, err := timestamp.Parse(f["until"][0], time.Now())
	if err != nil {
		return limit, fault.Invalid("invalid value for 'until' filter: %v", err)
	}
	return limit, nil
}

// pruneNetworks removes the unused networks of the swarm that match the filters, except the ingress network. It returns
// their names.
func pruneNetworks(r *http.Request, c member.Control, f wire.Filters, before time.Time) (removed []string, err error) {
	err = store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		removed = nil
		services := servicesByNetwork(tx.View)
		for _, n := range tx.Networks() {
			excluded := len(f["label!"]) > 0 && f.MatchLabels("label!", n.Spec.Labels)
			// Containers without a service may use attachable node-local networks. Managers do not know these containers.
			if n.Spec.Ingress || n.NodeLocal() && n.Spec.Attachable || excluded || !f.MatchLabels("label", n.Spec.Labels) || n.CreatedAt.After(before) || checkUnused(tx.View, n, services) != nil {
				continue
			}
			tx.Remove(n)
			removed = append(removed, n.Spec.Name)
		}
		return nil
	})
	return removed, err
}
