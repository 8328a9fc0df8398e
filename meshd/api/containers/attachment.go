package containers

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// Containers that are not tasks can also be on networks of the swarm. These networks exist in the engine, too, and
// the handlers rewrite the requests to it. The container gets the addresses that the managers allocate, and the ingress
// network for its default route and its DNS queries. After that, the node reports to the managers which of these
// containers the engine has (agent.Attach).

// attachTimeout limits the time for the engine to create and connect one container. These requests go on after the
// client has disconnected, so that no container stays without some of its networks.
const attachTimeout = 2 * time.Minute

// swarmTarget returns the name or ID by which managers can find a network, or false if it is a network of the engine.
// It asks the engine first, so that requests for the engine's networks work without a quorum.
func (h *Handlers) swarmTarget(ctx context.Context, ref string) (target string, inSwarm bool) {
	if !member.InSwarm(h.Node.Status().State) {
		return "", false
	}
	local, err := h.Engine.Network(ctx, ref)
	switch {
	case err == nil && local.Labels[netopt.Network] == "" && local.Name != ref:
		return ref, h.mayBeSwarmName(ctx, ref, engine.Names(local, ref))
	case err == nil && local.Labels[netopt.Network] == "":
		return "", false
	case err == nil && local.Name != ref: // managers look up names themselves, because the engine may still have a removed network with this name
		return local.Labels[netopt.Network], true
	}
	return ref, true
}

// mayBeSwarmName reports whether ref, which begins the ID of an engine's network, may be the name of a network of the swarm. The name wins
// then. For an ID as in Docker's lists, it does not wait for managers.
func (h *Handlers) mayBeSwarmName(ctx context.Context, ref string, listed bool) bool {
	find := member.Network
	if listed {
		find = member.KnownNetwork
	}
	if _, manager := h.Node.Manager(); !manager {
		return !listed
	}
	n, _ := find(ctx, h.Node, ref)
	return n != nil && n.Spec.Name == ref
}

// anyInEngine reports whether the engine has one of the networks as a network of the swarm. If the managers do not
// know such a network, it has been removed and must not get new containers.
func (h *Handlers) anyInEngine(ctx context.Context, refs []string) bool {
	return slices.ContainsFunc(refs, func(ref string) bool {
		var local network.Inspect // as the engine would find it, also by the beginning of its own ID
		err := h.Engine.Get(ctx, "/networks/"+url.PathEscape(ref), &local)
		return err == nil && local.Labels[netopt.Network] != ""
	})
}

// networkOf returns the name or ID by which the engine looks up the network of an endpoint. As in the engine, an ID in
// the endpoint's settings takes precedence over the name. Clients send the ID when they recreate a container from its
// inspection, and it is then the ID in the swarm.
func networkOf(name string, endpoint wire.Object) (string, error) {
	var id string
	err := endpoint.Field("NetworkID", &id)
	return networkRef(name, id), err
}

// networkRef is networkOf for the ID in an endpoint's settings, which may be "".
func networkRef(name, id string) string {
	if id == "" || name == network.NetworkDefault || spec.Predefined[name] {
		return name
	}
	return id
}

func attachTo(target string, endpoint wire.Object) (to protocol.AttachTo, err error) {
	to.Target = target
	var ipam struct{ IPv4Address, IPv6Address string }
	if err := cmp.Or(endpoint.Field("Aliases", &to.Aliases), endpoint.Field("IPAMConfig", &ipam)); err != nil {
		return to, err
	}
	for _, text := range []string{ipam.IPv4Address, ipam.IPv6Address} {
		if a, err := netip.ParseAddr(text); err == nil {
			to.Addrs = append(to.Addrs, a)
		}
	}
	return to, nil
}

// endpointWarnings returns a warning for each of a client's settings that has no effect on an overlay network.
func endpointWarnings(endpoint wire.Object) []string {
	var settings network.EndpointSettings
	_ = json.Unmarshal(wire.Encoded(endpoint), &settings) // the engine rejects invalid settings
	return spec.EndpointWarnings(settings)
}

// attach requests addresses from the managers. The networks in the plan have the engine's names.
func (h *Handlers) attach(ctx context.Context, req protocol.AttachRequest) (agent.AttachmentPlan, error) {
	plan, err := h.Node.Attach(ctx, req)
	if err != nil {
		return plan, err
	}
	plan.Networks = slices.Clone(plan.Networks)
	for i, n := range plan.Networks {
		plan.Networks[i].Name = h.Engine.LocalNetworkName(ctx, n.ID, n.Name)
	}
	return plan, nil
}

// localName returns the engine's name of a network of the swarm, or false if it is a network of the engine.
func (h *Handlers) localName(ctx context.Context, ref string) (string, bool) {
	if !member.InSwarm(h.Node.Status().State) {
		return "", false
	}
	local, err := h.Engine.Network(ctx, ref)
	if err == nil && engine.Names(local, ref) {
		return local.Name, local.Labels[netopt.Network] != ""
	}
	if n, _ := member.Network(ctx, h.Node, ref); n != nil && (err != nil || n.Spec.Name == ref) {
		return h.Engine.LocalNetworkName(ctx, n.ID, n.Spec.Name), true
	}
	if err == nil {
		return local.Name, false
	}
	local, err = h.Engine.Network(ctx, h.Engine.LocalNetworkID(ctx, ref))
	return local.Name, err == nil && local.Labels[netopt.Network] != ""
}
