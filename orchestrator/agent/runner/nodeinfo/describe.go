// Package nodeinfo builds the description that a node sends to the managers. It contains the node's resources, plugins
// and labels, and says whether its disks are full. The package also finds the engine's data directories and its user ID
// mapping (userns-remap).
package nodeinfo

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner/engine"
	"github.com/meshd/meshd/orchestrator/images/transfer"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
)

// Config has what the engine does not know about a node. runner.Config explains the fields.
type Config struct {
	Version, Driver, SubIDDir string
	AllowPrivileged           bool
	HelpedRegistries          []string
	Networks                  func() string
	CanHold                   bool
	CanEnforce                func() error
}

// Describer reads the engine's info, and remembers its directories.
type Describer struct {
	cfg     Config
	engine  *engine.Client
	log     *slog.Logger
	changed engine.Signal

	mu sync.Mutex
	// engineRoot is the engine's data directory, or empty until the engine has responded.
	engineRoot string
	// imageDirs hold the engine's images. They need not be below engineRoot.
	imageDirs []string
	// remapped says that the engine has userns-remap. described says that it has not restarted since both were read.
	remapped, described bool
	// shortage is the last result of checkDisk, and fullDir is the directory that has it.
	shortage, fullDir string
	// last is the engine's part of the last description.
	last swarm.NodeDescription
}

// New returns a Describer. changed gets a value when the description may have changed.
func New(e *engine.Client, cfg Config, changed engine.Signal, log *slog.Logger) *Describer {
	return &Describer{cfg: cfg, engine: e, log: log, changed: changed}
}

// Invalidate makes EngineRoot ask the engine again.
func (n *Describer) Invalidate() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.described = false
}

// IgnoredLimits is placement.IgnoredLimits for this node.
func (n *Describer) IgnoredLimits(l *swarm.Limit) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return placement.IgnoredLimits(&n.last, l)
}

// Describe implements agent.Engine.
func (n *Describer) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	res, err := n.engine.API().Info(ctx, client.InfoOptions{})
	if err != nil {
		return swarm.NodeDescription{}, engine.Classify(err)
	}
	imageDirs := transfer.Dirs(res.Info)
	n.mu.Lock()
	n.imageDirs, n.last = imageDirs, describe(res.Info, nil)
	n.engineRoot, n.remapped, n.described = res.Info.DockerRootDir, slices.Contains(res.Info.SecurityOptions, "name=userns"), true
	n.mu.Unlock()
	plugins, err := n.plugins(ctx)
	if err != nil {
		return swarm.NodeDescription{}, err
	}
	d := store.WithVersion(describe(res.Info, plugins), n.cfg.Version)
	if short := n.checkDisk(); short != "" {
		d.Engine.Labels[label.DiskFull] = short
	}
	if n.cfg.Networks != nil {
		if networks := n.cfg.Networks(); networks != "" {
			d.Engine.Labels[label.Networks] = networks
		}
	}
	if n.cfg.CanHold {
		d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(capability.EBPF))
	}
	if n.cfg.CanEnforce != nil && n.cfg.CanEnforce() == nil {
		d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(capability.NetworkPolicy))
	}
	if _, err := os.Stat(filepath.Join(res.Info.DockerRootDir, "volumes")); err == nil { // meshd may run in a container without them
		d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(capability.VolumeOps))
	}
	if os.Getpid() != 1 { // no process outlives the first one of a container
		d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(capability.Witness))
	}
	if len(n.cfg.HelpedRegistries) > 0 {
		d.Engine.Labels[label.CredentialHelpers] = strings.Join(n.cfg.HelpedRegistries, ",")
	}
	delete(d.Engine.Labels, label.AllowPrivileged) // only meshd may set this label
	if n.cfg.AllowPrivileged {
		d.Engine.Labels[label.AllowPrivileged] = "true"
	}
	return d, nil
}

// DescriptionChanges implements agent.Engine.
func (n *Describer) DescriptionChanges() <-chan struct{} { return n.changed }

// machineInterval is the time between two looks at the disk and the legacy plugins.
const machineInterval = 5 * time.Second

// FollowMachine signals changes of the description for which the engine has no events. It does not call the engine, whose info
// starts several processes.
func (n *Describer) FollowMachine(ctx context.Context) error {
	var plugins []swarm.PluginDescription
	for tick.Wait(ctx, machineInterval) {
		n.checkDisk()
		if now := n.legacyPlugins(); !slices.Equal(now, plugins) {
			plugins = now
			n.changed.Notify()
		}
	}
	return ctx.Err()
}

// EngineRoot returns the engine's data directory, and whether the engine has userns-remap. It asks again if the engine may have
// restarted with other options.
func (n *Describer) EngineRoot(ctx context.Context) (root string, remapped bool, err error) {
	n.mu.Lock()
	described := n.described
	n.mu.Unlock()
	if !described {
		_, err = n.Describe(ctx)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.engineRoot, n.remapped, err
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
	for lack, has := range map[capability.Capability]bool{
		capability.NoMemoryLimit: i.MemoryLimit, capability.NoCPULimit: i.CPUCfsQuota, capability.NoProcessLimit: i.PidsLimit,
	} {
		if !has {
			d.Engine.Plugins = append(d.Engine.Plugins, store.Plugin(lack))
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
