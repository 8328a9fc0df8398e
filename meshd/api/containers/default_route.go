package containers

import (
	"context"
	"net/http"
	"net/url"
	"path"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// updateDefaultRoute adds or removes a container's default route on the ingress network after a change of the container's
// networks. It only logs errors, because the change itself has succeeded.
func (h *Handlers) updateDefaultRoute(ctx context.Context, container string) {
	if err := h.reconnectMesh(ctx, container); err != nil {
		h.Log.Warn("updating a container's default route failed", "container", container, "error", err)
	}
}

// reconnectMesh disconnects a container from the ingress network and connects it again if its default route there must
// be added or removed.
func (h *Handlers) reconnectMesh(ctx context.Context, container string) error {
	var c containerState
	if err := h.Engine.Get(ctx, "/containers/"+url.PathEscape(container)+"/json", &c); err != nil {
		return err
	}
	mesh := ""
	for name, e := range c.NetworkSettings.Networks {
		if e.DriverOpts[netopt.Interface] == netopt.MeshInterface {
			mesh = name
		}
	}
	if mesh == "" || h.Engine.IsTask(ctx, c.Container) {
		return nil
	}
	needed, err := h.needsMeshRoute(ctx, c)
	if current := c.NetworkSettings.Networks[mesh].DriverOpts[netopt.NoGateway] == ""; err != nil || needed == current {
		return err
	}
	req := c.attachRequest()
	if req.Labels, err = h.policyLabels(ctx, c); err != nil {
		return err
	}
	plan, err := h.attach(ctx, req)
	if err != nil {
		return err
	}
	defer plan.Done()
	body := wire.Encoded(map[string]any{"Container": c.ID, "Force": true})
	if err := h.Engine.Do(ctx, http.MethodPost, "/networks/"+url.PathEscape(mesh)+"/disconnect", body); err != nil {
		return err
	}
	return h.connect(ctx, c.ID, links(plan)[0])
}

// needsMeshRoute reports whether a container needs its default route on the ingress network. connected are the engine's
// networks of the container, and published tells whether it publishes ports.
//
// A container that is only on internal networks has no default route, unless it publishes ports. If the container is on a
// network of the engine that is not internal, its default route is there, because the engine publishes ports on the network with the
// default route. The engine chooses this network by name and, since version 28, also by whether it has IPv6.
func needsMeshRoute(connected []network.Network, published bool) bool {
	internal, swarm, local := false, false, false
	for _, n := range connected {
		switch {
		case n.Options[netopt.Mesh] != "":
		case n.Internal:
			internal = true
		case n.Labels[netopt.Network] != "" && n.Labels[netopt.Local] == "":
			swarm = true
		default:
			local = true
		}
	}
	return !local && (swarm || !internal || published)
}

// needsMeshRoute calls the function of the same name with the current networks of a container.
func (h *Handlers) needsMeshRoute(ctx context.Context, c containerState) (bool, error) {
	var all, connected []network.Network
	if err := h.Engine.Get(ctx, "/networks", &all); err != nil {
		return false, err
	}
	for _, n := range all {
		if _, found := c.NetworkSettings.Networks[n.Name]; found {
			connected = append(connected, n)
		}
	}
	return needsMeshRoute(connected, len(c.HostConfig.PortBindings) > 0), nil
}

// prepareMesh sets the options for the network driver before a container is connected to the ingress network: whether its
// default route is there, and the path of its /etc/hosts, from which the driver removes the address on the ingress network.
func (h *Handlers) prepareMesh(ctx context.Context, container string, endpoint wire.Object) error {
	var info struct{ DockerRootDir string }
	if err := h.Engine.Get(ctx, "/info", &info); err != nil {
		return err
	}
	var c containerState
	if err := h.Engine.Get(ctx, "/containers/"+url.PathEscape(container)+"/json", &c); err != nil {
		return err
	}
	gateway, err := h.needsMeshRoute(ctx, c)
	if err != nil {
		return err
	}
	options := map[string]string{}
	if err := endpoint.Field("DriverOpts", &options); err != nil {
		return err
	}
	options[netopt.Hosts] = path.Join(info.DockerRootDir, "containers", container, "hosts")
	if !gateway {
		options[netopt.NoGateway] = "true"
	}
	endpoint.Set("DriverOpts", options)
	return nil
}
