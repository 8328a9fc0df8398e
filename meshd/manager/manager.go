// Package manager runs the control plane on a manager node.
//
// [Open] opens the raft log and the control port, on which the manager serves other managers and the agents of nodes. [Manager.Run] runs
// all components. While this manager is the leader, it also runs the control loops, such as the scheduler (leader.go).
package manager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/doctor/linkwatch"
	"github.com/meshd/meshd/meshd/doctor/portcheck"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/plan/revocation"
	"github.com/meshd/meshd/meshd/problems/conditions"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/journal"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/stats"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// Manager is one manager's part of the control plane. It implements api.Control.
//
//	control port -> consensus   raft
//	             -> admission   joining, certificates, leaving
//	             -> dispatcher  the nodes' sessions
//	             -> fence       leases of fenced tasks
//	             -> tunnel      calls to the nodes
//	             -> portcheck   calls of published ports
//	             -> volumes     which node has which
//	             -> features    what each has registered
//	leader only  -> the control loops (leader.go)
type Manager struct {
	*consensus.Node
	store      *store.Store
	server     *rpc.Server
	admission  *admission.Server
	authorizer *admission.Authorizer
	dispatcher *dispatcher.Dispatcher
	fence      *fence.Server
	hub        *tunnel.Hub
	journal    *journal.Journal
	stats      *stats.Recorder
	log        *slog.Logger
	features   feature.List
	// added has the loops and parts of the features.
	added feature.Manager
	// nodeID, addr and keeper are those of Config.
	nodeID, addr string
	keeper       *certs.Keeper
	client       *rpc.Client
	// simulated is set if the addresses of nodes are not those of a real network.
	simulated bool
	// instance is random. It tells this manager from its clone.
	instance string
	// broken receives the error after which this replica cannot apply changes any more, and replaced an rpc.ErrClone.
	broken, replaced chan error
}

// Config configures a Manager.
type Config struct {
	NodeID string
	// ListenAddr is the listening address of the control port. Addr is the address that other nodes connect to.
	ListenAddr, Addr string
	// Managers are the last known managers. They are trusted until the store has caught up.
	Managers []swarm.Peer
	// RaftDir holds the raft log and its snapshots.
	RaftDir string
	Keeper  *certs.Keeper
	// Vault holds the key that encrypts RaftDir.
	Vault  *certs.Vault
	Client *rpc.Client
	// Credentials has the credential helpers for registries. It may be nil.
	Credentials *credentials.Helpers
	Features    feature.List
	// Version is the version of meshd. Backups contain it.
	Version string
	Logger  *slog.Logger

	// Network is for simulations. The default is TCP.
	Network rpc.Network
	// Raft is for simulations.
	Raft consensus.Simulation

	// HostResponds reports whether a machine answers at an address, and DaemonResponds whether a node's meshd does. See liveness.Config.
	HostResponds   func(context.Context, netip.Addr) bool
	DaemonResponds func(context.Context, *store.Node) bool
	// MappedPort is that of admission.Locator.
	MappedPort func(nodeID string) (port uint16, epoch uint64)
}

// Open opens the raft log and the control port. Requests are served once Run is called.
func Open(cfg Config) (*Manager, error) {
	mgr := &Manager{
		store:  store.New(),
		server: rpc.NewServer(rpc.Config{Keeper: cfg.Keeper, Network: cfg.Network, Logger: cfg.Logger}),
		log:    cfg.Logger, features: cfg.Features,
		nodeID: cfg.NodeID, addr: cfg.Addr, keeper: cfg.Keeper, simulated: cfg.Network != nil,
		client: cfg.Client, instance: store.NewID(), broken: make(chan error, 1), replaced: make(chan error, 1),
	}
	mgr.journal = journal.New(mgr.store) // before raft restores its log, so that the journal has those changes, too
	mgr.stats = stats.New(mgr.store)
	raft, err := consensus.Open(consensus.Config{
		Dir: cfg.RaftDir, Reserve: limits.RaftReserve, Vault: cfg.Vault, NodeID: cfg.NodeID, Addr: cfg.Addr,
		Store: mgr.store, Server: mgr.server, Client: cfg.Client, Logger: cfg.Logger, Simulation: cfg.Raft,
		Fatal: func(err error) { mgr.broken <- err },
	})
	if err != nil {
		return nil, fmt.Errorf("open the raft log: %w", err)
	}
	mgr.Node = raft
	mgr.admission = admission.New(admission.Config{Store: mgr.store, Raft: raft, Keeper: cfg.Keeper, Logger: cfg.Logger})
	mgr.admission.Register(mgr.server)
	mgr.authorizer = admission.NewAuthorizer(admission.AuthorizerConfig{Store: mgr.store, Raft: raft, Self: cfg.NodeID, Managers: cfg.Managers})
	mgr.server.Authorize(mgr.authorizer)
	nodes := liveness.Config{
		Store: mgr.store, Proposer: raft, NodeID: cfg.NodeID, Caller: cfg.Client, Logger: cfg.Logger,
		Leader: func() (string, string, bool) {
			id, addr := raft.Leader()
			return id, addr, raft.IsLeader()
		},
		Members: mgr.memberAddrs, HostResponds: cfg.HostResponds, DaemonResponds: cfg.DaemonResponds,
	}
	mgr.dispatcher = dispatcher.New(dispatcher.Config{
		Config: nodes, Barrier: raft.Barrier, Electing: raft.Electing,
		Revokes: revocation.Find, RevocationsFile: filepath.Join(cfg.RaftDir, "revocations.json"),
		Responds: func(ctx context.Context, node string) bool { return mgr.hub.Responds(ctx, node) }, ReportClone: mgr.reportClone,
	})
	mgr.dispatcher.Register(mgr.server)
	leader := func() (rpc.Caller, string) { _, addr := raft.Leader(); return cfg.Client, addr }
	mgr.fence = fence.NewServer(fence.Config{Store: mgr.store, Confirm: raft.ConfirmLeader, Leader: leader, Log: cfg.Logger})
	mgr.fence.Register(mgr.server)
	mgr.hub = tunnel.NewHub(tunnel.HubConfig{
		Self: func() string { return cfg.Addr }, Managers: mgr.addrs,
		Sessions: mgr.dispatcher, Caller: cfg.Client, Down: mgr.down,
		Incoming: mgr.server.Tunnels(), PeerOf: rpc.PeerOf, Logger: cfg.Logger,
	})
	mgr.hub.Register(mgr.server)
	mgr.server.Handle(credentials.Path, cfg.Credentials.Handler(mgr.store), certs.RoleManager, certs.RoleWorker)
	admission.Locator{Identify: cfg.Client.IdentifyNode, MappedPort: cfg.MappedPort}.Register(mgr.server)
	portcheck.Register(mgr.server, mgr.store)
	linkwatch.Register(mgr.server, mgr.store, mgr.hub)
	mgr.server.Handle(protocol.PathServers, volumes.Servers(mgr.store, raft, raft.Barrier), certs.RoleManager, certs.RoleWorker)
	inventory := volumes.Inventory(mgr.store, raft, raft.Barrier, mgr.dispatcher.AnnounceStamp)
	mgr.server.Handle(protocol.PathVolumes, inventory, certs.RoleManager, certs.RoleWorker)
	mgr.server.Handle(conditions.Path, conditions.Handler(mgr.store, raft, raft.Barrier), certs.RoleManager, certs.RoleWorker)
	mgr.registerMachines()
	mgr.added = feature.Manager{
		NodeID: cfg.NodeID, Version: cfg.Version, Dir: cfg.RaftDir, Store: mgr.store, Raft: raft,
		Server: mgr.server, Client: cfg.Client, Nodes: mgr.hub, Log: cfg.Logger,
	}
	cfg.Features.OpenManager(&mgr.added)
	if err := mgr.server.Listen(cfg.ListenAddr); err != nil {
		return nil, errors.Join(fmt.Errorf("listen on the control port: %w", err), raft.Close())
	}
	return mgr, nil
}

// Store implements api.Control.
func (m *Manager) Store() *store.Store { return m.store }

// Parts implements api.Control.
func (m *Manager) Parts() []any { return m.added.Parts }

// Journal implements api.Control.
func (m *Manager) Journal() *journal.Journal { return m.journal }

// ClusterStats returns the numbers of nodes, services and tasks.
func (m *Manager) ClusterStats() stats.Stats { return m.stats.Stats() }

// Nodes implements api.Control.
func (m *Manager) Nodes() http.RoundTripper { return m.hub }

// Bulk returns the listener for bulk connections to the control port.
func (m *Manager) Bulk() net.Listener { return m.server.Bulk() }

// DialNode returns a new tunnel to a node.
func (m *Manager) DialNode(ctx context.Context, node string) (net.Conn, error) {
	return m.hub.Dial(ctx, node)
}

// Revocations implements api.Control.
func (m *Manager) Revocations(ctx context.Context) ([]dispatcher.Revocation, error) {
	return m.dispatcher.Revocations(ctx)
}

// Enforcement implements api.Control.
func (m *Manager) Enforcement(ctx context.Context) (protocol.Enforcement, error) {
	return m.dispatcher.Enforcement(ctx)
}

// Lags implements api.Control.
func (m *Manager) Lags(ctx context.Context) ([]string, []dispatcher.Lag, error) {
	return m.dispatcher.Lags(ctx)
}

// down reports whether a node is down or removed.
func (m *Manager) down(node string) (down bool) {
	m.store.View(func(v *store.View) {
		n := v.Node(node)
		down = n == nil || n.Status.State == swarm.NodeStateDown
	})
	return down
}

func (m *Manager) addrs() []string { return slices.Collect(maps.Values(m.memberAddrs())) }

func (m *Manager) memberAddrs() map[string]string {
	out := map[string]string{}
	for _, member := range m.Members() {
		out[member.ID] = member.Addr
	}
	return out
}

// Routes returns the paths of the control port, and the roles that may call each.
func (m *Manager) Routes() map[string][]certs.Role { return m.server.Routes() }

// Renew renews this manager's own certificate. It needs no connection, which an expired certificate would not allow.
func (m *Manager) Renew(ctx context.Context, k *certs.Keeper) error { return m.admission.Renew(ctx, k) }

// RenewAlone renews this manager's certificate for a short time, without a quorum.
func (m *Manager) RenewAlone(ctx context.Context) error {
	state, err := m.Replay()
	if err != nil {
		return err
	}
	return m.admission.RenewAlone(ctx, state, m.keeper)
}

// SetExclusive refuses requests from all other managers, or accepts them again; see admission.Authorizer.
func (m *Manager) SetExclusive(on bool) { m.authorizer.SetExclusive(on) }

// AddrOf returns the address of a manager in raft, or "" if there is no such manager.
func (m *Manager) AddrOf(id string) string { return m.memberAddrs()[id] }

// Peers returns the managers in the form of Docker's API.
func (m *Manager) Peers() []swarm.Peer {
	var out []swarm.Peer
	for _, member := range m.Located() {
		out = append(out, swarm.Peer{NodeID: member.ID, Addr: member.Addr})
	}
	return out
}

// Run runs all parts until ctx ends or one of them fails.
func (m *Manager) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.server.Serve(ctx) })
	g.Go(func() error { return m.Node.Run(ctx) })
	g.Go(func() error { return m.dispatcher.Run(ctx) })
	g.Go(func() error { return m.hub.Run(ctx) })
	g.Go(func() error { return m.journal.Run(ctx) })
	g.Go(func() error { return m.stats.Run(ctx) })
	g.Go(func() error { return m.lead(ctx) })
	for _, run := range m.added.Loops {
		g.Go(func() error { return run(ctx) })
	}
	g.Go(func() error { // so that HasCaughtUp does not depend on requests
		for m.Barrier(ctx) != nil && tick.Sleep(ctx, time.Second) {
			continue
		}
		return nil
	})
	g.Go(func() error {
		select {
		case err := <-m.broken:
			return fmt.Errorf("this manager's replica failed: %w", err)
		case err := <-m.replaced:
			return err
		case <-ctx.Done():
			return nil
		}
	})
	return g.Wait()
}
