package meshd

import (
	"context"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/witness"
	"github.com/meshd/meshd/orchestrator/fence/guard"
)

type memberConfig struct {
	Config
	cluster  *node.Current
	in       *entrances
	network  *dataPlane
	tasks    *taskRuntime
	features *featureSet
	watch    *observation
}

// clusterMember joins and leaves a cluster. While it is in one, it runs the agent, and perhaps a manager.
type clusterMember struct {
	*membership.Membership

	cfg memberConfig
}

func (m *clusterMember) open(ctx context.Context, cfg memberConfig) error {
	network, tasks := cfg.network, cfg.tasks
	m.cfg = cfg
	m.Membership = membership.New(ctx, membership.Config{
		Config: node.Config{
			Dir: node.Dir(cfg.StateDir), HardwareID: machine.HardwareID(), Guard: guard.New(cfg.fenceDir()),
			Engine: cfg.features.Compose, Credentials: tasks.credentials, Volumes: cfg.features.Volumes.Disk,
			Dataplane: network.state, Firewall: network.firewall, Keys: network.Overlay.Keys, Direct: network.Path.Direct,
			ReachesPeer: network.Overlay.ReachesPeer, MappedPort: network.Overlay.MappedPort,
			PolicyError: network.Policy.Err, ProxyBehind: network.state.ProxyBehind, Features: cfg.features.list,
			Witness: &witness.Supervisor{Path: cfg.witnessFile(), Engine: cfg.Engine, Logger: cfg.Logger},
			Monitor: cfg.watch.monitor, Handler: cfg.in.calls, Ports: cfg.ports(), Version: cfg.Version, Logger: cfg.Logger,
		},
		Current: cfg.cluster, EngineSocket: cfg.Engine, BesideSwarm: cfg.BesideSwarm, Encrypt: cfg.Encrypt, MeshSubnet: cfg.MeshSubnet,
		Erase: network.connections.Erase, ForgetProjects: cfg.features.Compose.Projects.Forget,
	})
	return nil
}

func (m *clusterMember) start(ctx context.Context, l *loops) {
	l.Go(func() error {
		return machine.Watch(ctx, m.machineChanged, m.cfg.Logger, machine.ResolvConf, machine.EnginePID)
	})
}

func (m *clusterMember) close() { m.Close() }

// machineChanged is called when the machine's addresses or resolvers may have changed.
func (m *clusterMember) machineChanged() {
	m.cfg.network.state.Refresh()
	m.AddressesChanged()
}
