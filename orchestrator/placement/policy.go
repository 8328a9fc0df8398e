package placement

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// NetworkPolicy is listed among the plugins of nodes whose meshd and kernel can enforce network policy.
var NetworkPolicy = swarm.PluginDescription{Type: "Mesh", Name: "network-policy"}

// EnforcesPolicy reports whether the node with this description can enforce network policy.
func EnforcesPolicy(d swarm.NodeDescription) bool {
	return slices.Contains(d.Engine.Plugins, NetworkPolicy)
}
