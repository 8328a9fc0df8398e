package containers

import (
	"context"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/build"
	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// HolderFunc starts an idle container with the addresses of a plan and with extra hosts. It returns the container's ID, and a function
// that removes it.
type HolderFunc func(ctx context.Context, plan agent.AttachmentPlan, hosts []string) (id string, remove func(), err error)

// build runs "docker build --network" with a network of the swarm. The engine's classic builder creates its containers itself, with
// addresses that tasks may have. So they share the network namespace of a container that is attached like any other. BuildKit refuses
// all user-defined networks.
func (h *Handlers) build(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	mode := query.Get("networkmode")
	if mode == "" || mode == network.NetworkDefault || spec.Predefined[mode] || isContainerMode(mode) || query.Get("version") == string(build.BuilderBuildKit) {
		return h.Engine.Forward(w, r)
	}
	target, inSwarm := h.swarmTarget(r.Context(), mode)
	if !inSwarm {
		return h.Engine.Forward(w, r)
	}
	plan, err := h.attach(r.Context(), protocol.AttachRequest{Networks: []protocol.AttachTo{{Target: target}}})
	if errdefs.IsNotFound(err) && !h.anyInEngine(r.Context(), []string{mode}) {
		return h.Engine.Forward(w, r) // the network does not exist, and the engine returns an error
	}
	if err != nil {
		return err
	}
	defer plan.Done()
	if len(plan.Local) > 0 { // the engine allocates the addresses
		n := plan.Local[0].Network
		query.Set("networkmode", h.Engine.LocalNetworkName(r.Context(), n.ID, n.Name))
	} else {
		id, remove, err := h.StartHolder(r.Context(), plan, query["extrahosts"])
		if err != nil {
			return err
		}
		defer remove()
		plan.Done()
		query.Set("networkmode", containerMode+id)
		query.Del("extrahosts") // the containers also share /etc/hosts
	}
	r = r.Clone(r.Context())
	r.URL.RawQuery = query.Encode()
	return h.Engine.Forward(w, r)
}
