package networks

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

func nameTaken(name string) error {
	return fault.New(http.StatusConflict, "network with name %s already exists", name)
}

// checkEngineName returns an error if a network of the engine has the given name.
func (h *Handlers) checkEngineName(ctx context.Context, c member.Control, name string) error {
	if slices.Contains(member.ReplacedNetworks(c), name) {
		return nil
	}
	if local, err := h.Engine.Network(ctx, name); err == nil && local.Name == name && local.Labels[netopt.Network] == "" {
		return nameTaken(name)
	}
	return nil
}

// hostRoutes returns the routes of the machine that a new network must not hide.
func (h *Handlers) hostRoutes(ctx context.Context, c member.Control) ([]overlay.HostRoute, error) {
	if h.Host == nil {
		return nil, nil
	}
	routes, err := h.Host.Routes()
	if err != nil {
		return nil, fmt.Errorf("api: read the host's routes: %w", err)
	}
	for _, name := range member.ReplacedNetworks(c) {
		local, _ := h.Engine.Network(ctx, name) // a missing one has no routes
		for _, pool := range local.IPAM.Config {
			routes = slices.DeleteFunc(routes, func(r overlay.HostRoute) bool { return r.Prefix == pool.Subnet })
		}
	}
	return routes, nil
}

// checkNameAndCount returns an error if another network of the swarm has the given name, or if the swarm has the maximum
// number of networks.
func checkNameAndCount(v *store.View, name string) error {
	if v.NetworkByName(name) != nil {
		return nameTaken(name)
	}
	return spec.CheckObjectCount("network", len(v.Networks()), limits.Networks)
}
