package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// Types of plugins in the description of a node.
const (
	VolumePlugin = "Volume"
	LogPlugin    = "Log"
	// LegacyPlugin is one that the engine finds by a file. Its real type is unknown until the engine uses it.
	LegacyPlugin = "Legacy"
)

// AllPlugins is the entry by which a node says that its list of plugins is complete. It is missing if the engine refuses to list them.
var AllPlugins = swarm.PluginDescription{Type: "Mesh", Name: "all-plugins"}

// Plugin is a volume or log driver that a task needs.
type Plugin struct {
	kind, name string
	managed    string // the name as that of a managed plugin
}

// PluginsOf returns the drivers that the tasks of a template need. defaultLog is the log driver of the swarm, or nil.
func PluginsOf(template *swarm.TaskSpec, defaultLog *swarm.Driver) (out []Plugin) {
	add := func(kind, name, builtIn string) {
		if name == "" || name == builtIn {
			return
		}
		if p := (Plugin{kind, name, ManagedName(name)}); !slices.Contains(out, p) {
			out = append(out, p)
		}
	}
	if c := template.ContainerSpec; c != nil {
		for _, m := range c.Mounts {
			if o := m.VolumeOptions; m.Type == mount.TypeVolume && o != nil && o.DriverConfig != nil {
				add(VolumePlugin, o.DriverConfig.Name, "local")
			}
		}
	}
	if d := cmp.Or(template.LogDriver, defaultLog); d != nil {
		add(LogPlugin, d.Name, "none")
	}
	return out
}

// ManagedName returns the name under which the engine lists a managed plugin, such as vieux/sshfs:latest for docker.io/vieux/sshfs.
func ManagedName(name string) string {
	ref, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return reference.FamiliarString(reference.TagNameOnly(ref))
}

// MissingOn reports whether a node is known to lack the plugin.
func (p Plugin) MissingOn(n *store.Node) bool {
	listed := n.Description.Engine.Plugins
	return slices.Contains(listed, AllPlugins) && !slices.ContainsFunc(listed, func(d swarm.PluginDescription) bool {
		return (d.Type == p.kind || d.Type == LegacyPlugin) && (d.Name == p.name || d.Name == p.managed)
	})
}

// String returns a text such as "volume driver sshfs".
func (p Plugin) String() string { return strings.ToLower(p.kind) + " driver " + p.name }
