package placement

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// VolumeOps is listed among the plugins of nodes whose meshd can move, back up and restore volumes.
var VolumeOps = swarm.PluginDescription{Type: "Mesh", Name: "volume-operations"}

// HandlesVolumes reports whether a node can take part in operations on volumes. n may be nil.
func HandlesVolumes(n *store.Node) bool {
	return n != nil && slices.Contains(n.Description.Engine.Plugins, VolumeOps)
}
