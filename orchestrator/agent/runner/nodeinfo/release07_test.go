package nodeinfo

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/meshd/meshd/orchestrator/placement"
)

func TestFeaturesFor07(t *testing.T) {
	listed := describe(system.Info{}, []swarm.PluginDescription{placement.AllPlugins}).Engine.Plugins
	for _, name := range []string{"compose", "routing", "local-networks", "primaries", "time-limits", "all-plugins"} {
		if !slices.Contains(listed, swarm.PluginDescription{Type: "Mesh", Name: name}) {
			t.Errorf("the node lists %v, want %s among them", listed, name)
		}
	}
}
