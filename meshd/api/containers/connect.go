package containers

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// networkConnect connects a container to a network of the swarm. It forwards requests for other networks.
func (h *Handlers) networkConnect(w http.ResponseWriter, r *http.Request) error {
	if !member.InSwarm(h.Node.Status().State) {
		return h.Engine.Forward(w, r)
	}
	body, err := wire.PeekBody(w, r)
	if err != nil {
		return err
	}
	var sent struct {
		Container      string
		EndpointConfig *struct{ NetworkID string } // as in the engine, a later null removes it
	}
	if !wire.DecodeLikeEngine(body, &sent) {
		return h.Engine.Forward(w, r)
	}
	onEngine := func() error {
		if err := h.checkUnfiltered(r.Context(), sent.Container); err != nil {
			return err
		}
		return h.forwardNetworkChange(w, r, sent.Container)
	}
	ref := r.PathValue("id")
	if sent.EndpointConfig != nil {
		ref = networkRef(ref, sent.EndpointConfig.NetworkID)
	}
	target, inSwarm := h.swarmTarget(r.Context(), ref)
	if !inSwarm || sent.Container == "" {
		return onEngine()
	}
	var req struct {
		Container      string
		EndpointConfig wire.Object
	}
	if err := json.Unmarshal(body, &req); err != nil {
		return fault.Invalid("invalid JSON: %v", err)
	}
	var c containerState
	if err := h.Engine.Get(r.Context(), "/containers/"+url.PathEscape(req.Container)+"/json", &c); err != nil {
		return err
	}
	if err := h.checkConnect(r.Context(), c, ref); err != nil {
		return err
	}
	to, err := attachTo(target, req.EndpointConfig)
	if err != nil {
		return err
	}
	attachReq := c.attachRequest()
	attachReq.Networks = []protocol.AttachTo{to}
	if attachReq.Labels, err = h.policyLabels(r.Context(), c); err != nil {
		return err
	}
	plan, err := h.attach(r.Context(), attachReq)
	if errdefs.IsNotFound(err) && !h.anyInEngine(r.Context(), []string{ref}) {
		return onEngine() // it returns an error, or has a network whose ID begins so
	}
	if err != nil {
		return err
	}
	defer plan.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), attachTimeout)
	defer cancel()
	if len(plan.Local) > 0 {
		if err := h.checkUnfiltered(ctx, req.Container); err != nil {
			return err
		}
		return h.connectLocal(ctx, w, c.ID, plan.Local[0].Network, req.EndpointConfig)
	}
	if err := h.leaveStopped(ctx, c, plan.Networks[1], to); err != nil {
		return err
	}
	for _, warning := range endpointWarnings(req.EndpointConfig) { // the response has no body
		h.Log.Warn("endpoint setting ignored", "container", c.ID, "reason", warning)
	}
	// Connect the ingress network last. Otherwise, a running container would have a default route for a moment, even
	// if the requested network is internal.
	for i, l := range slices.Backward(links(plan, req.EndpointConfig)) {
		if _, connected := c.NetworkSettings.Networks[l.network]; connected && i == 0 {
			h.updateDefaultRoute(ctx, c.ID)
			continue
		}
		if err := h.connect(ctx, c.ID, l); err != nil {
			return err
		}
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// leaveStopped disconnects a stopped container from a network to which it is connected again. Docker replaces the settings on a network of
// the swarm then, but the engine would ignore the request, because ours are local to it.
func (h *Handlers) leaveStopped(ctx context.Context, c containerState, on protocol.AttachedTo, asked protocol.AttachTo) error {
	if _, connected := c.NetworkSettings.Networks[on.Name]; !connected || c.State.Running {
		return nil
	}
	for _, a := range asked.Addrs {
		if !slices.ContainsFunc(on.Addrs, func(p netip.Prefix) bool { return p.Addr() == a }) {
			return fault.New(http.StatusConflict, "the container has another address than %s on network %s; disconnect it first", a, asked.Target)
		}
	}
	return h.Engine.Do(ctx, http.MethodPost, "/networks/"+url.PathEscape(on.Name)+"/disconnect", wire.Encoded(map[string]any{"Container": c.ID}))
}

// forwardNetworkChange forwards a request that connects or disconnects a container and a network of the engine. The
// container may then need its default route on another network.
func (h *Handlers) forwardNetworkChange(w http.ResponseWriter, r *http.Request, container string) error {
	status, header, body, err := h.Engine.Fetch(r)
	if err == nil && status == http.StatusOK {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), attachTimeout)
		defer cancel()
		h.updateDefaultRoute(ctx, container)
	}
	return writeResult(w, status, header, body, err)
}

// networkDisconnect disconnects a container from a network. If it is not on another network of the swarm, it also
// disconnects the container from the ingress network.
func (h *Handlers) networkDisconnect(w http.ResponseWriter, r *http.Request) error {
	if !member.InSwarm(h.Node.Status().State) {
		return h.Engine.Forward(w, r)
	}
	body, err := wire.PeekBody(w, r)
	if err != nil {
		return err
	}
	var req struct{ Container string }
	if !wire.DecodeLikeEngine(body, &req) {
		return h.Engine.Forward(w, r)
	}
	name, inSwarm := h.localName(r.Context(), r.PathValue("id"))
	if !inSwarm {
		return h.forwardNetworkChange(w, r, req.Container)
	}
	if err := json.Unmarshal(body, &req); err != nil {
		return fault.Invalid("invalid JSON: %v", err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), attachTimeout)
	defer cancel()
	h.leaveMesh(ctx, req.Container, name) // first, for the same reason as in networkConnect
	if err := h.Engine.Do(ctx, http.MethodPost, "/networks/"+url.PathEscape(name)+"/disconnect", body); err != nil {
		return err
	}
	h.updateDefaultRoute(ctx, req.Container)
	w.WriteHeader(http.StatusOK)
	return nil
}

// leaveMesh disconnects a container from the ingress network if leaving is its only other network of the swarm. Errors
// are harmless, so it only logs them.
func (h *Handlers) leaveMesh(ctx context.Context, container, leaving string) {
	var c containerState
	if h.Engine.Get(ctx, "/containers/"+url.PathEscape(container)+"/json", &c) != nil || h.Engine.IsTask(ctx, c.Container) {
		return
	}
	var remaining []string
	for name, e := range c.NetworkSettings.Networks {
		if e.DriverOpts[netopt.Task] != "" && name != leaving {
			remaining = append(remaining, name)
		}
	}
	if _, connected := c.NetworkSettings.Networks[leaving]; !connected || len(remaining) != 1 {
		return
	}
	local, err := h.Engine.Network(ctx, remaining[0])
	if err != nil || local.Options[netopt.Mesh] == "" {
		return
	}
	body := wire.Encoded(map[string]any{"Container": c.ID, "Force": true})
	if err := h.Engine.Do(ctx, http.MethodPost, "/networks/"+url.PathEscape(remaining[0])+"/disconnect", body); err != nil {
		h.Log.Warn("disconnecting a container from the ingress network failed", "container", c.ID, "error", err)
	}
}

// connectLocal connects a container to a network of the swarm that is local to each node.
func (h *Handlers) connectLocal(ctx context.Context, w http.ResponseWriter, container string, n protocol.Network, settings wire.Object) error {
	l := link{network: h.Engine.LocalNetworkName(ctx, n.ID, n.Name), settings: wire.OrEmpty(settings)}
	l.settings.Remove("NetworkID") // the engine has another ID
	if err := h.connect(ctx, container, l); err != nil {
		return err
	}
	h.updateDefaultRoute(ctx, container)
	w.WriteHeader(http.StatusOK)
	return nil
}
