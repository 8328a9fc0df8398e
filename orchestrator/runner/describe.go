package runner

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
)

// Describe implements agent.Engine.
func (r *Runner) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	res, err := r.engine().Info(ctx, client.InfoOptions{})
	if err != nil {
		return swarm.NodeDescription{}, convertError(err)
	}
	r.mu.Lock()
	r.engineRoot, r.remapped, r.described = res.Info.DockerRootDir, slices.Contains(res.Info.SecurityOptions, "name=userns"), true
	r.mu.Unlock()
	d := store.WithVersion(describe(res.Info), r.cfg.Version)
	if r.cfg.Networks != nil {
		if networks := r.cfg.Networks(); networks != "" {
			d.Engine.Labels[label.Networks] = networks
		}
	}
	delete(d.Engine.Labels, placement.LabelAllowed) // only meshd may set this label
	if r.cfg.AllowPrivileged {
		d.Engine.Labels[placement.LabelAllowed] = "true"
	}
	return d, nil
}

// currentEngineRoot returns the engine's data directory, and whether the engine has userns-remap. It asks again if the engine may have
// restarted with other options.
func (r *Runner) currentEngineRoot(ctx context.Context) (root string, remapped bool, err error) {
	r.mu.Lock()
	described := r.described
	r.mu.Unlock()
	if !described {
		_, err = r.Describe(ctx)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.engineRoot, r.remapped, err
}

func describe(i system.Info) swarm.NodeDescription {
	d := swarm.NodeDescription{
		Hostname: i.Name,
		Platform: swarm.Platform{OS: i.OSType, Architecture: i.Architecture},
		Resources: swarm.Resources{
			NanoCPUs: int64(i.NCPU) * 1e9, MemoryBytes: i.MemTotal, GenericResources: i.GenericResources,
		},
		Engine: swarm.EngineDescription{EngineVersion: i.ServerVersion},
	}
	for _, l := range i.Labels {
		k, v, _ := strings.Cut(l, "=")
		if d.Engine.Labels == nil {
			d.Engine.Labels = map[string]string{}
		}
		d.Engine.Labels[k] = v
	}
	add := func(kind string, names []string) {
		for _, n := range names {
			d.Engine.Plugins = append(d.Engine.Plugins, swarm.PluginDescription{Type: kind, Name: n})
		}
	}
	add("Volume", i.Plugins.Volume)
	// Overlay networks are provided by meshd, whatever plugins the engine has.
	add("Network", append(slices.Clone(i.Plugins.Network), "overlay"))
	d.Engine.Plugins = append(d.Engine.Plugins, placement.LocalNetworks)
	add("Authorization", i.Plugins.Authorization)
	add("Log", i.Plugins.Log)
	slices.SortFunc(d.Engine.Plugins, func(a, b swarm.PluginDescription) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	})
	d.Engine.Plugins = slices.Compact(d.Engine.Plugins)
	return d
}
