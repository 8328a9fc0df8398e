package nodeinfo

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/placement"
)

// plugins returns the volume and log plugins that the engine's info leaves out.
func (n *Describer) plugins(ctx context.Context) ([]swarm.PluginDescription, error) {
	list, err := n.engine.API().PluginList(ctx, client.PluginListOptions{})
	if err = engine.Classify(err); errdefs.IsUnavailable(err) {
		return nil, err
	}
	if err != nil { // an authorization plugin may forbid the call
		n.log.Warn("cannot list plugins, accepting tasks that need any", "error", err)
		return nil, nil
	}
	out := append(n.legacyPlugins(), placement.AllPlugins)
	kinds := map[string]string{"volumedriver": placement.VolumePlugin, "logdriver": placement.LogPlugin}
	for _, p := range list.Items {
		for _, t := range p.Config.Interface.Types {
			if kind := kinds[t.Capability]; p.Enabled && kind != "" {
				out = append(out, swarm.PluginDescription{Type: kind, Name: p.Name})
			}
		}
	}
	return out, nil
}

// legacyPlugins returns the plugins that have a socket, a file or a directory where the engine looks for one. The engine loads them
// at their first use.
func (n *Describer) legacyPlugins() (out []swarm.PluginDescription) {
	for _, dir := range []string{"/run/docker/plugins", "/etc/docker/plugins", "/usr/lib/docker/plugins"} {
		entries, _ := os.ReadDir(dir) // most machines have only the first directory
		for _, e := range entries {
			for _, ext := range []string{".sock", ".spec", ".json"} {
				name, found := strings.CutSuffix(e.Name(), ext)
				if e.IsDir() {
					_, err := os.Stat(filepath.Join(dir, name, name+ext))
					found = err == nil
				}
				if found && name != n.cfg.Driver {
					out = append(out, swarm.PluginDescription{Type: placement.LegacyPlugin, Name: name})
				}
			}
		}
	}
	return out
}
