package containers

import (
	"context"
	"net/url"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
)

func errUnfiltered() error {
	return fault.Invalid("a container with a network policy can be only on overlay networks of the swarm, because meshd filters no others")
}

// checkPolicy returns an error if a new container asks for a policy that cannot be enforced. overlays are its networks of the swarm.
func (c createRequest) checkPolicy(overlays []string) error {
	if netpolicy.Asks(c.labels) && c.mode != network.NetworkNone && (len(overlays) == 0 || len(overlays) < len(c.allNetworks())) {
		return errUnfiltered()
	}
	return nil
}

// checkUnfiltered returns an error if a container has a policy, and so must not join a network of the engine.
func (h *Handlers) checkUnfiltered(ctx context.Context, container string) error {
	var c containerState
	// The engine reports a container that it does not have.
	if h.Engine.Get(ctx, "/containers/"+url.PathEscape(container)+"/json", &c) == nil && c.task() != "" && netpolicy.Asks(c.Config.Labels) {
		return errUnfiltered()
	}
	return nil
}

// policyLabels returns the labels of an existing container for its attachment, or an error if they cannot be enforced.
func (h *Handlers) policyLabels(ctx context.Context, c containerState) (map[string]string, error) {
	if label.OfPolicy(c.Config.Labels) == nil {
		return nil, nil
	}
	var image struct {
		Config struct{ Labels map[string]string }
	}
	if err := h.Engine.Get(ctx, "/images/"+url.PathEscape(c.Image)+"/json", &image); err != nil {
		return nil, err
	}
	labels := netpolicy.ContainerLabels(c.Config.Labels, image.Config.Labels)
	if netpolicy.Asks(labels) && c.task() == "" && len(c.NetworkSettings.Networks) > 0 {
		return nil, errUnfiltered()
	}
	return labels, netpolicy.CheckLabels(labels)
}
