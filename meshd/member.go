package meshd

import (
	"cmp"
	"context"
	"net/http"

	"github.com/meshd/meshd/meshd/api/users"
	"github.com/meshd/meshd/meshd/floating"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/membership"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent/witness"
	"github.com/meshd/meshd/orchestrator/fence/guard"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/overlay/floating/hook"
)

type memberConfig struct {
	Config
	network *dataPlane
	tasks   *taskRuntime
	watch   *observation // opens later
	server  *apiServer   // opens later
}

// clusterMember joins and leaves a cluster. While it is in one, it runs the agent, and perhaps a manager.
type clusterMember struct {
	*membership.Membership

	cfg memberConfig
	// calls has the handlers for requests of managers, which the API registers.
	calls *http.ServeMux
	// users is the port at which a manager serves the API to the cluster's users.
	users *users.Port
}

func (m *clusterMember) open(ctx context.Context, cfg memberConfig) error {
	network, tasks := cfg.network, cfg.tasks
	m.cfg, m.calls = cfg, http.NewServeMux()
	m.users = &users.Port{Serve: cfg.server.serve, Open: network.firewall.SetPublic, Log: cfg.Logger}
	addresses := floating.Machine{
		File: cfg.floatingFile(), MovesFile: cfg.movesFile(), Hooks: hook.Dir(cmp.Or(cfg.HookDir, DefaultHookDir)),
		Dataplane: network.state, Balancer: network.Balancer,
		Follows: func(port uint16) bool { return port == network.state.View().VPN.Port },
	}
	m.Membership = membership.New(ctx, membership.Config{
		Config: node.Config{
			Dir: node.Dir(cfg.StateDir), HardwareID: machine.HardwareID(), Guard: guard.New(cfg.fenceDir()),
			Engine: tasks.runner, Credentials: tasks.credentials, Volumes: tasks.disk, Peers: tasks.peerHandler(),
			Dataplane: network.state, Firewall: network.firewall, Keys: network.Overlay.Keys, Direct: network.Path.Direct,
			ReachesPeer: network.Overlay.ReachesPeer, MappedPort: network.Overlay.MappedPort,
			PolicyError: network.Policy.Err, ProxyBehind: network.state.ProxyBehind, Floating: addresses,
			Witness: &witness.Keeper{Path: cfg.witnessFile(), Engine: cfg.Engine, Logger: cfg.Logger},
			Monitor: cfg.watch.monitor, Handler: m.calls, Ports: cfg.ports(), Version: cfg.Version, Logger: cfg.Logger,
		},
		EngineSocket: cfg.Engine, BesideSwarm: cfg.BesideSwarm, Encrypt: cfg.Encrypt, MeshSubnet: cfg.MeshSubnet,
		Erase: network.connections.Erase, ForgetProjects: tasks.runner.Projects.Forget,
	})
	return nil
}

func (m *clusterMember) start(ctx context.Context, l *loops) {
	l.Go(func() error {
		return machine.Watch(ctx, m.machineChanged, m.cfg.Logger, machine.ResolvConf, machine.EnginePID)
	})
}

func (m *clusterMember) close() {
	m.Close()
	m.users.Wait()
}

// machineChanged is called when the machine's addresses or resolvers may have changed.
func (m *clusterMember) machineChanged() {
	m.cfg.network.state.Refresh()
	m.AddressesChanged()
}

// serveAddresses tells a manager which floating addresses this node holds now.
func (m *clusterMember) serveAddresses(w http.ResponseWriter, _ *http.Request) {
	n := m.Node()
	if n == nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	held, _ := n.Agent.Addresses()
	rpc.Reply(w, held)
}
