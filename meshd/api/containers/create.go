package containers

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/lint"
	"github.com/meshd/meshd/orchestrator/label/netpolicy"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// multipleNetworks is the first version in which a request to create a container can have several networks, each with
// its own MAC address. Older engines reject several networks and ignore the addresses.
var multipleNetworks = wire.V(1, 44)

// create creates a container, which can be on networks of the swarm. It also translates the request for older engines.
func (h *Handlers) create(w http.ResponseWriter, r *http.Request) error {
	body, err := wire.PeekBody(w, r)
	if err != nil {
		return err
	}
	if err := h.Engine.CheckContainer(r, body); err != nil {
		return err
	}
	v, versioned := wire.RequestVersion(r.Context())
	high, _, err := h.Engine.Versions(r.Context())
	older := err == nil && versioned && !v.Less(multipleNetworks) && high.Less(multipleNetworks)
	if older {
		body = moveMAC(body)
		r = wire.WithBody(r, body)
	}
	c, err := readCreateRequest(body)
	if err != nil && h.concernsSwarm(r.Context(), body) {
		return err
	}
	if err != nil || c.spec == nil {
		return h.Engine.Forward(w, r)
	}
	if err := cmp.Or(netpolicy.CheckLabels(c.labels), lint.CheckRestrictions(label.OnContainer, c.labels, nil)); err != nil {
		return err
	}
	names, plan, err := h.attachNetworks(r.Context(), &c, r.URL.Query().Get("name"))
	if err != nil {
		return err
	}
	defer plan.Done()
	if err := c.checkPolicy(names); err != nil {
		return err
	}
	if len(plan.Local) > 0 {
		r = wire.WithBody(r, c.encode())
	}
	if len(names) == 0 && (!older || len(c.endpoints) < 2) {
		if len(c.warnings) > 0 {
			return h.createAndConnect(w, r, c, nil)
		}
		return h.Engine.Forward(w, r)
	}
	if len(names) > 0 { // also beside a network of the engine, from which the container may be disconnected later
		bindings, err := h.openBindings(r.Context(), c)
		if bindings != nil {
			h.choosing.Lock()
			defer h.choosing.Unlock()
			err = h.choosePorts(r.Context(), bindings)
			c.host.Set("PortBindings", bindings)
		}
		if err != nil {
			return err
		}
	}
	if len(plan.Resolvers) > 0 && len(c.dns) == 0 && len(c.allNetworks()) == len(names) {
		c.host.Set("Dns", plan.Resolvers[:1])
	}
	for _, name := range names {
		c.warnings = append(c.warnings, endpointWarnings(c.endpoints[name])...)
	}
	later := c.rewrite(names, plan)
	return h.createAndConnect(w, r, c, later)
}

// concernsSwarm reports whether the engine might accept a body that readCreateRequest refuses, such as one with a field twice, and would
// then pass over a network of the swarm or a policy.
func (h *Handlers) concernsSwarm(ctx context.Context, body []byte) bool {
	var sent struct {
		Labels           map[string]string
		HostConfig       struct{ NetworkMode string }
		NetworkingConfig struct {
			EndpointsConfig map[string]struct{ NetworkID string }
		}
	}
	if !wire.DecodeLikeEngine(body, &sent) {
		return false
	}
	c := createRequest{mode: sent.HostConfig.NetworkMode, endpoints: map[string]wire.Object{}}
	for name, endpoint := range sent.NetworkingConfig.EndpointsConfig {
		c.endpoints[name], c.endpoints[endpoint.NetworkID] = nil, nil
	}
	refs := c.networks()
	return label.OfPolicy(sent.Labels) != nil || len(refs) > protocol.MaxAttachedNetworks || slices.ContainsFunc(refs, func(ref string) bool {
		_, inSwarm := h.swarmTarget(ctx, ref)
		return inSwarm
	})
}

// createAndConnect creates a container and then connects it to the networks in later. If this fails, it removes the
// container.
func (h *Handlers) createAndConnect(w http.ResponseWriter, r *http.Request, c createRequest, later []link) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), attachTimeout)
	defer cancel()
	status, header, body, err := h.Engine.Fetch(wire.WithBody(r.WithContext(ctx), c.encode()))
	if err != nil {
		return err
	}
	var created struct{ ID string }
	if status != http.StatusCreated || json.Unmarshal(body, &created) != nil {
		return engine.WriteResponse(w, status, header, body)
	}
	for _, l := range later {
		if err := h.connect(ctx, created.ID, l); err != nil {
			_ = h.Engine.Do(ctx, http.MethodDelete, "/containers/"+created.ID+"?force=1&v=1", nil) // the client gets the first error
			return err
		}
	}
	if len(c.warnings) > 0 {
		body = wire.Splice(body, "Warnings", func(old []byte) []byte {
			var all []string
			_ = json.Unmarshal(old, &all) // the engine sends a list or null
			return wire.Encoded(append(all, c.warnings...))
		})
	}
	return engine.WriteResponse(w, status, header, body)
}

// attachNetworks requests addresses on the networks of the swarm in a request. It returns their names as in the request,
// without those of networks that are local to each node, which it replaces in c by the engine's names. The plan is empty
// if there are no networks of the swarm.
func (h *Handlers) attachNetworks(ctx context.Context, c *createRequest, container string) (names []string, plan agent.AttachmentPlan, err error) {
	plan.Done = func() {}
	if !member.InSwarm(h.Node.Status().State) {
		return nil, plan, nil
	}
	req := protocol.AttachRequest{Name: strings.TrimPrefix(container, "/"), Labels: label.OfPolicy(c.labels)}
	for _, name := range c.networks() {
		ref, err := networkOf(name, c.endpoints[name])
		if err != nil {
			return nil, plan, err
		}
		target, ok := h.swarmTarget(ctx, ref)
		if !ok {
			continue
		}
		to, err := attachTo(target, c.endpoints[name])
		if err != nil {
			return nil, plan, err
		}
		names, req.Networks = append(names, name), append(req.Networks, to)
		if len(names) > protocol.MaxAttachedNetworks { // checked here to limit the number of requests to the engine
			return nil, plan, fault.Invalid("a container can be on at most %d networks of the swarm", protocol.MaxAttachedNetworks)
		}
	}
	if len(names) == 0 {
		return nil, plan, nil
	}
	req.Beside = len(c.dns) > 0 || len(names) < len(c.networks())
	allocated, err := h.attach(ctx, req)
	if errdefs.IsNotFound(err) && !h.anyInEngine(ctx, names) {
		return nil, plan, nil // the engine returns an error, or has a network whose ID begins so
	}
	if err != nil {
		return nil, plan, err
	}
	return h.renameLocal(ctx, c, names, req.Networks, allocated.Local), allocated, nil
}

// renameLocal replaces the names of networks that are local to each node by the engine's names. The engine allocates
// addresses on them. names and requested have the same order. renameLocal returns the names of all other networks.
func (h *Handlers) renameLocal(ctx context.Context, c *createRequest, names []string, requested []protocol.AttachTo, local []protocol.LocalTo) []string {
	var others []string
	for i, name := range names {
		at := slices.IndexFunc(local, func(to protocol.LocalTo) bool { return to.Target == requested[i].Target })
		if at < 0 {
			others = append(others, name)
			continue
		}
		c.rename(name, h.Engine.LocalNetworkName(ctx, local[at].Network.ID, local[at].Network.Name))
	}
	return others
}
