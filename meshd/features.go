package meshd

import (
	"cmp"
	"context"

	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/access"
	"github.com/meshd/meshd/meshd/features/alerts"
	"github.com/meshd/meshd/meshd/features/backups"
	"github.com/meshd/meshd/meshd/features/compose"
	"github.com/meshd/meshd/meshd/features/floating"
	"github.com/meshd/meshd/meshd/features/forward"
	"github.com/meshd/meshd/meshd/features/images"
	"github.com/meshd/meshd/meshd/features/policy"
	"github.com/meshd/meshd/meshd/features/scaling/meter"
	"github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/features/web"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/overlay/vpn"
)

// Machine has what the features need of the machine on which they run. With the zero value, they only serve the API and extend managers,
// as in a simulated cluster.
type Machine struct {
	Volumes  *volumes.Machine
	Backups  backups.Machine
	Images   images.Machine
	Compose  *compose.Machine
	Scaling  *meter.Meter
	Web      web.Machine
	Policy   policy.Machine
	Access   *access.Port
	Forward  forward.Dialer
	Devices  *vpn.Gateway
	Alerts   alerts.Machine
	Floating *floating.Machine
}

type featureConfig struct {
	Config
	cluster *node.Current
	in      *entrances
	network *dataPlane
	tasks   *taskRuntime
}

// featureSet connects the features to this machine.
type featureSet struct {
	Machine

	list feature.List
}

func (f *featureSet) open(_ context.Context, cfg featureConfig) error {
	network := cfg.network
	f.Floating = &floating.Machine{
		File: cfg.floatingFile(), MovesFile: cfg.movesFile(), Hooks: floating.HookDir(cmp.Or(cfg.HookDir, DefaultHookDir)),
		Cluster: cfg.cluster, Dataplane: network.state, Balancer: network.Balancer,
		Follows: func(port uint16) bool { return port == network.state.View().VPN.Port },
	}
	f.Access = &access.Port{Serve: cfg.in.serve, Open: network.firewall.SetPublic, Log: cfg.Logger}
	f.Devices = network.gateway
	f.Forward = cfg.tasks.runner.Dial
	f.Policy = policy.Machine{Record: network.connections, Flush: network.flushRecord}
	f.Web = network.proxy
	f.Scaling = meter.New(meter.Config{
		Uses: network.Balancer.AllUses, Contacts: network.Balancer.Contacts, Held: network.parker.Held,
		Dataplane: network.state, Namespace: network.Overlay.Namespace, Proxies: network.proxy.Use,
		CPU: cfg.tasks.usage.CPU, Deaf: cfg.tasks.runner.Deaf, File: cfg.meterFile(), Logger: cfg.Logger,
	})
	f.Volumes = volumes.Open(cfg.tasks.runner, cfg.cluster, cfg.StateDir, cfg.tasks.protectVolumes, cfg.Logger)
	f.Backups = backups.Open(backups.Config{
		Volumes: f.Volumes, Cluster: cfg.cluster, Runner: cfg.tasks.runner,
		Engine: cfg.Engine, StateDir: cfg.StateDir, RunDir: cfg.RunDir, Logger: cfg.Logger,
	})
	f.Compose = compose.Open(cfg.tasks.runner, cfg.cluster, cfg.taskFilesDir()+"-projects", f.Volumes.Disk.WasEmpty, cfg.Logger)
	f.Images = images.Open(cfg.tasks.runner.Puller, cfg.cluster)
	f.list = f.Features()
	f.list.RegisterCalls(cfg.in.calls)
	return nil
}

func (f *featureSet) start(ctx context.Context, l *loops) {
	l.onStop(f.Volumes.Disk.Start(ctx))
	for _, one := range f.list {
		if one.Run != nil {
			l.Go(func() error { return one.Run(ctx) })
		}
	}
}

func (f *featureSet) close() {
	f.Access.Wait()
	f.Images.Close()
}
