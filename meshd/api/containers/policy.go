package containers

import (
	"context"
	"net/url"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/access"
)

func errUnfiltered() error {
	return fault.Invalid("a container with a network policy can be only on overlay networks of the swarm, because meshd filters no others")
}

// checkPolicy returns an error if a new container asks for a policy that cannot be enforced. overlays are its networks of the swarm.
func (c createRequest) checkPolicy(overlays []string) error {
	if access.Asks(c.labels) && c.mode != network.NetworkNone && (len(overlays) == 0 || len(overlays) < len(c.allNetworks())) {
		return errUnfiltered()
	}
	return nil
}

// checkUnfiltered returns an error if a container has a policy, and so must not join a network of the engine.
func (h *Handlers) checkUnfiltered(ctx context.Context, container string) error {
	var c containerState
	// The engine reports a container that it does not have.
	if h.Engine.Get(ctx, "/containers/"+url.PathEscape(container)+"/json", &c) == nil && c.task() != "" && access.Asks(c.Config.Labels) {
		return errUnfiltered()
	}
	return nil
}
