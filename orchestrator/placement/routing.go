package placement

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// Routing is listed among the plugins of nodes whose meshd supports floating addresses, fixed addresses for outgoing traffic,
// multicast, and tasks as routers.
var Routing = swarm.PluginDescription{Type: "Mesh", Name: "routing"}

// Routes reports whether the node with this description lists Routing.
func Routes(d swarm.NodeDescription) bool { return slices.Contains(d.Engine.Plugins, Routing) }
