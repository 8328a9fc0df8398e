package runner

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/meshd/base/tick"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/feature"
	"github.com/meshd/meshd/orchestrator/store"
)

// Describe implements agent.Engine.
func (r *Runner) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	res, err := r.engine().Info(ctx, client.InfoOptions{})
	if err != nil {
		return swarm.NodeDescription{}, convertError(err)
	}
	imageDirs := transfer.Dirs(res.Info)
	r.mu.Lock()
	r.imageDirs = imageDirs
	r.engineRoot, r.remapped, r.described = res.Info.DockerRootDir, slices.Contains(res.Info.SecurityOptions, "name=userns"), true
	r.mu.Unlock()
	plugins, err := r.plugins(ctx)
	if err != nil {
		return swarm.NodeDescription{}, err
	}
	d := store.WithVersion(describe(res.Info, plugins), r.cfg.Version)
	if short := r.checkDisk(); short != "" {
		d.Engine.Labels[label.DiskFull] = short
	}
	if r.cfg.Networks != nil {
		if networks := r.cfg.Networks(); networks != "" {
			d.Engine.Labels[label.Networks] = networks
		}
	}
	if r.cfg.CanEnforce != nil && r.cfg.CanEnforce() == nil {
		d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(feature.NetworkPolicy))
	}
	if _, err := os.Stat(filepath.Join(res.Info.DockerRootDir, "volumes")); err == nil { // meshd may run in a container without them
		d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(feature.VolumeOps))
	}
	delete(d.Engine.Labels, label.AllowPrivileged) // only meshd may set this label
	if r.cfg.AllowPrivileged {
		d.Engine.Labels[label.AllowPrivileged] = "true"
	}
	return d, nil
}

// DescriptionChanges implements agent.Engine.
func (r *Runner) DescriptionChanges() <-chan struct{} { return r.description }

// machineInterval is the time between two looks at the disk and the legacy plugins.
const machineInterval = 5 * time.Second

// followMachine signals changes of the description for which the engine has no events. It does not call the engine, whose info
// starts several processes.
func (r *Runner) followMachine(ctx context.Context) error {
	var plugins []swarm.PluginDescription
	for tick.Wait(ctx, machineInterval) {
		r.checkDisk()
		if now := r.legacyPlugins(); !slices.Equal(now, plugins) {
			plugins = now
			notify(r.description)
		}
	}
	return ctx.Err()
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

func describe(i system.Info, plugins []swarm.PluginDescription) swarm.NodeDescription {
	d := swarm.NodeDescription{
		Hostname: i.Name,
		Platform: swarm.Platform{OS: i.OSType, Architecture: i.Architecture},
		Resources: swarm.Resources{
			NanoCPUs: int64(i.NCPU) * 1e9, MemoryBytes: i.MemTotal, GenericResources: i.GenericResources,
		},
		Engine: swarm.EngineDescription{EngineVersion: i.ServerVersion, Plugins: plugins},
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
	add(placement.VolumePlugin, i.Plugins.Volume)
	// Overlay networks are provided by meshd, whatever plugins the engine has.
	add("Network", append(slices.Clone(i.Plugins.Network), "overlay"))
	d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(feature.LocalNetworks), store.Plugin(feature.Routing))
	for _, l := range label.All() {
		if l.Needs.Plugin != "" {
			d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(l.Needs))
		}
	}
	add("Authorization", i.Plugins.Authorization)
	add(placement.LogPlugin, i.Plugins.Log)
	slices.SortFunc(d.Engine.Plugins, func(a, b swarm.PluginDescription) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name))
	})
	d.Engine.Plugins = slices.Compact(d.Engine.Plugins)
	return d
}
