package engine

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/attach/netopt"
)

// DriverMesh is the name of meshd's network driver in the engine. Every network of the swarm with a container on this
// node also exists in the engine, with another ID and often another name. The labels in package netopt identify them.
const DriverMesh = "meshd"

// MeshNetwork is a network of the engine that represents a network of the swarm.
type MeshNetwork struct {
	ID   string // in the swarm
	name string // in the engine
	// Mesh is set for the ingress network, which has the default route of containers.
	Mesh bool
	IPAM network.IPAM
}

// Name returns the name of the network in the swarm.
func (n MeshNetwork) Name() string { return protocol.ClusterName(n.name, n.ID) }

// MeshNetworks returns the networks of the engine that represent networks of the swarm, by their IDs in the engine.
func (e *Engine) MeshNetworks(ctx context.Context) (map[string]MeshNetwork, error) {
	var local []network.Network
	if err := e.Get(ctx, "/networks?filters="+url.QueryEscape(`{"label":["`+netopt.Network+`"]}`), &local); err != nil {
		return nil, err
	}
	out := map[string]MeshNetwork{}
	for _, n := range local {
		out[n.ID] = MeshNetwork{n.Labels[netopt.Network], n.Name, n.Options[netopt.Mesh] != "", n.IPAM}
	}
	return out, nil
}

// MeshNetworkNamed returns the network that has a name in the engine.
func MeshNetworkNamed(networks map[string]MeshNetwork, name string) (MeshNetwork, bool) {
	for _, n := range networks {
		if n.name == name {
			return n, true
		}
	}
	return MeshNetwork{}, false
}

// LocalNetworkName returns the engine's name of a network of the swarm. It may differ from the name in the swarm, because the
// engine may have another network with that name.
func (e *Engine) LocalNetworkName(ctx context.Context, id, name string) string {
	networks, err := e.MeshNetworks(ctx)
	if err != nil {
		return name // the next request to the engine fails with the same error
	}
	for _, n := range networks {
		if n.ID == id {
			return n.name
		}
	}
	return name
}

// LocalNetworkID returns the engine's ID of a network of the swarm, or "" if the engine does not have it. ref is the name in the
// swarm, the ID there or a unique prefix of it.
func (e *Engine) LocalNetworkID(ctx context.Context, ref string) string {
	networks, err := e.MeshNetworks(ctx)
	if err != nil {
		return ""
	}
	var matches []string
	for engineID, n := range networks {
		if n.ID == ref || n.Name() == ref {
			return engineID
		}
		if strings.HasPrefix(n.ID, ref) {
			matches = append(matches, engineID)
		}
	}
	if len(matches) != 1 {
		return ""
	}
	return matches[0]
}

// ScopeSwarm is the scope of networks of a Docker swarm. The engine has them if it is in one beside meshd's. They have nothing to do
// with meshd, but often the same names as its networks.
const ScopeSwarm = "swarm"

// InDockerSwarm reports whether the engine has networks of a Docker swarm.
func (e *Engine) InDockerSwarm(ctx context.Context) bool {
	var all []network.Network
	err := e.Get(ctx, "/networks?filters="+url.QueryEscape(`{"scope":["`+ScopeSwarm+`"]}`), &all)
	return err == nil && slices.ContainsFunc(all, func(n network.Network) bool { return n.Scope == ScopeSwarm })
}

// Network returns a network of the engine. If there is none, the error is a fault.Error with status 404. Networks of a Docker swarm are
// only found by their full IDs. Clients do not see the engine's IDs of meshd's networks, so a name that begins one means nothing.
func (e *Engine) Network(ctx context.Context, ref string) (n network.Inspect, err error) {
	if err := e.Get(ctx, "/networks/"+url.PathEscape(ref), &n); err != nil {
		return network.Inspect{}, err
	}
	if n.Scope == ScopeSwarm && n.ID != ref || n.Labels[netopt.Network] != "" && !Names(n, ref) {
		return network.Inspect{}, fault.NotFound("network", ref)
	}
	return n, nil
}

// ShortID is the length of IDs in Docker's lists.
const ShortID = 12

// Names reports whether ref is the name of a network, or its ID in the long or the short form. Any other beginning of the ID could be
// meant as the name of another network.
func Names(n network.Inspect, ref string) bool {
	return n.Name == ref || n.ID == ref || len(ref) >= ShortID && strings.HasPrefix(n.ID, ref)
}
