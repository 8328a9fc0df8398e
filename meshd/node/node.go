// Package node runs this machine as a node of a cluster. Every node has an agent that runs its tasks, and a manager node also runs the
// control plane.
//
// [Open] creates a [Node], and [Node.Start] runs it. A [Record] holds what the node saves on disk about its cluster.
//
// The role and the address of a Node never change. When one of them has to change, the Node stops with [ErrRoleChanged] or [ErrMoved], and
// package membership starts a new one. Containers keep running meanwhile, and the data plane keeps working. Components that outlive a Node
// find the running one through [Current].
package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/witness"
	"github.com/meshd/meshd/orchestrator/images/credentials"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/transport/bulk"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
	"github.com/meshd/meshd/overlay/wireguard"
)

// StartTimeout is the timeout of the requests to managers that a node needs to start.
const StartTimeout = 20 * time.Second

// Engine runs this node's tasks.
type Engine interface {
	agent.Runner
	agent.Engine
	// RemoveAll removes all containers of tasks, and everything that was created for them.
	RemoveAll(ctx context.Context) error
}

// Dataplane applies the state that managers send. It is implemented by package dataplane.
type Dataplane interface {
	agent.Dataplane
	// Join sets the identity of this node. Leave removes everything of the cluster from the kernel.
	Join(self dataplane.Identity)
	Leave()
	// Mask removes unreachable nodes from names and load balancers.
	Mask(dead, doubted map[string]bool)
	// WarnOfRoutes logs the machine's routes that overlap these networks, since this node cannot run their tasks.
	WarnOfRoutes(networks []protocol.Network)
}

// Firewall opens this node's ports for other nodes. It is implemented by package firewall.
type Firewall interface {
	Join(p ports.Ports, managers []swarm.Peer)
	SetManagers([]swarm.Peer)
	SetNodes([]protocol.Node)
	Allow([]netip.Addr) error
	Leave()
}

// Config configures a Node.
type Config struct {
	Dir       Dir
	Engine    Engine
	Dataplane Dataplane
	Firewall  Firewall
	Guard     agent.Guard
	Volumes   agent.Volumes
	Features  feature.List
	// Witness keeps the process that speaks for the node while meshd is away. It may be nil.
	Witness *witness.Supervisor
	// Keys returns this node's WireGuard public keys, and a channel that is closed when they have changed.
	Keys func() ([]wireguard.PublicKey, <-chan struct{})
	// ReachesPeer is overlay.Overlay.ReachesPeer, and MappedPort that of admission.Locator. Both are optional.
	ReachesPeer func() bool
	MappedPort  func(nodeID string) (port uint16, epoch uint64)
	// Direct reports whether this node accepts overlay packets without encapsulation.
	Direct bool
	// PolicyError and ProxyBehind are as in agent.Config.
	PolicyError func() error
	ProxyBehind func() bool
	// Monitor reports the conditions of a node until ctx ends. It is optional.
	Monitor func(ctx context.Context, n *Node)
	// Handler serves requests from managers to this node.
	Handler http.Handler
	// Ports are this node's ports, unless its Record has others. The gossip port is the same on all nodes of a cluster.
	Ports ports.Ports
	// Moved receives a value when the machine's addresses may have changed.
	Moved <-chan struct{}
	// Resumed is set for the first node of a daemon, and NewAddress for one that the managers know by another address or hardware.
	Resumed, NewAddress bool
	// HardwareID is machine.HardwareID.
	HardwareID string
	// Credentials has the credential helpers for registries. It may be nil.
	Credentials *credentials.Helpers
	// Version is the version of meshd.
	Version string
	Logger  *slog.Logger
}

// Node is this machine as a node of a cluster, with a fixed role and address.
//
//	GOROUTINE  OWNS                            ENDS WITH
//	manager    its part of the control plane   Stop
//	agent      this node's tasks               Stop
//	renewal    the certificate                 Stop
//	roles      detection of a new role         Stop
//	liveness   the unreachable nodes           Stop
//	features   their parts of the node         Stop
//	tunnel     requests from managers          Stop
//	bulk       transfers between nodes         Stop
//	port       a worker's control port         Stop
//	move       detection of a new address      Stop
//	locate     the address behind NAT          Stop
//	reached    the report of a first peer      done, or Stop
//	raft addr  this manager's address in raft  done, or Stop
//	lock       the lock of the vault           Stop
//	keys       reports of WireGuard keys       Stop
//	networks   reports of new routes           Stop
//	monitor    reports of conditions           Stop
//	witness    the waiting witness             Stop
//	reconnect  calls of managers               Stop
//	search     the search for managers         Stop
//	settle     the record's new address        done, or Stop
//	demotion   detection of removal from raft  Stop
//	watcher    err, done                       the others
type Node struct {
	// Manager is nil on workers.
	Manager  *manager.Manager
	Agent    *agent.Agent
	Liveness *dataplane.Liveness
	// Features has the parts that features add.
	Features feature.NodeParts
	Keeper   *certs.Keeper
	// Vault holds the key of a manager's data. It is nil on workers.
	Vault *certs.Vault
	// Client sends requests to managers.
	Client *rpc.Client
	// Bulk carries large transfers to and from other nodes.
	Bulk *bulk.Node

	cfg Config
	log *slog.Logger
	// tunnel accepts requests from managers.
	tunnel *tunnel.Node
	// port is a worker's control port. It is nil on managers.
	port *rpc.Server
	// role and trust receive the role and the issuer that the managers want in this node's certificate.
	role  chan swarm.NodeRole
	trust chan protocol.Trust
	// admitted receives a value when a manager has sent a view.
	admitted chan struct{}
	// entering is set from the first call of Enter until one has succeeded.
	entering atomic.Bool
	// provisional is set while the certificate is one of Manager.RenewAlone.
	provisional atomic.Bool
	// confirmedFrom is the start of the last new certificate that was not valid yet by this node's clock. Only renew uses it.
	confirmedFrom time.Time
	// listed is set if the last view has this node at its data address.
	listed atomic.Bool
	// unreached is protocol.Node.Unreached of the last view.
	unreached atomic.Bool
	// sourceChanged receives a value when location.source has changed.
	sourceChanged chan struct{}

	// saving is held while the record is saved. It is taken before mu.
	saving sync.Mutex
	mu     sync.Mutex
	record Record
	err    error // the reason why the node has ended
	// hints are the addresses of Reconnect, which count until hintsUntil.
	hints      []string
	hintsUntil time.Time
	// clone is the address of the copy of this machine that has last called, at cloneSeen.
	clone     netip.Addr
	cloneSeen time.Time
	location  location

	stop context.CancelFunc
	done chan struct{}
}

// Open returns a node. It does nothing before Start. Its role is in its certificate. A new manager has no vault yet.
func Open(cfg Config, rec Record, k *certs.Keeper, vault *certs.Vault) (*Node, error) {
	if err := os.MkdirAll(cfg.Dir.Agent(), 0o700); err != nil {
		return nil, fmt.Errorf("create the agent's directory: %w", err)
	}
	rec.Hardware = cfg.HardwareID
	usualPort := cfg.Ports.Control
	cfg.Ports = rec.Ports(cfg.Ports)
	n := &Node{
		Keeper: k, Client: rpc.NewClient(k), cfg: cfg, log: cfg.Logger, record: rec, done: make(chan struct{}),
		role: make(chan swarm.NodeRole, 1), trust: make(chan protocol.Trust, 1), admitted: make(chan struct{}, 1),
		sourceChanged: make(chan struct{}, 1),
		Liveness: dataplane.NewLiveness(dataplane.LivenessConfig{
			NodeID: rec.NodeID, Addr: netip.AddrPortFrom(rec.DataAddr, cfg.Ports.Gossip), Mask: cfg.Dataplane.Mask, Logger: cfg.Logger,
		}),
	}
	n.unreached.Store(rec.Unreached)
	if k.Identity().Role == certs.RoleManager {
		if err := n.openManager(vault); err != nil {
			return nil, err
		}
	}
	n.openBulk(usualPort)
	n.tunnel = tunnel.NewNode(tunnel.NodeConfig{Dial: n.Client.DialTunnel, Handler: n.Bulk.Relayed(n.notingClones(cfg.Handler)), Logger: n.log})
	n.openFeatures()
	n.Agent = agent.New(agent.Config{
		NodeID: rec.NodeID, DataAddr: rec.DataAddr, Direct: cfg.Direct, Keys: n.encryptionKeys, StateDir: cfg.Dir.Agent(),
		Managers: n.preferred(), SaveManagers: n.saveManagers, PolicyError: cfg.PolicyError, ProxyBehind: cfg.ProxyBehind,
		Reporters: n.Features.Reporters(),
		Client:    agent.Remote(n.Client), Runner: cfg.Engine, Engine: cfg.Engine,
		Dataplane: cfg.Dataplane, Guard: cfg.Guard, Volumes: cfg.Volumes, Views: n.learn,
		Tunnels: n.tunnel.Accept, Trust: func(t protocol.Trust) { replace(n.trust, t) }, Logger: n.log,
		Resumed: cfg.Resumed, Moved: cfg.NewAddress, Reach: n.reach,
	})
	return n, nil
}

func (n *Node) openManager(vault *certs.Vault) (err error) {
	n.Client.Over(ownPort{rpc.TCPFrom(n.record.AdvertiseAddr.Addr()), n.record})
	if n.Vault = vault; vault == nil {
		if n.Vault, err = newVault(n.cfg.Dir.Raft(), n.Keeper); err != nil {
			return err
		}
	}
	n.Manager, err = manager.Open(manager.Config{
		NodeID: n.record.NodeID, ListenAddr: n.record.ListenAddr, Addr: n.record.AdvertiseAddr.String(), Managers: n.record.Managers,
		RaftDir: n.cfg.Dir.Raft(), Keeper: n.Keeper, Vault: n.Vault, Client: n.Client, Version: n.cfg.Version, Logger: n.log,
		HostResponds: liveness.HostProbe(n.cfg.Ports.Gossip), DaemonResponds: n.daemonResponds, Credentials: n.cfg.Credentials,
		MappedPort: n.cfg.MappedPort, Features: n.cfg.Features,
	})
	return err
}

// Start runs the node in the background until Stop is called, ctx ends or a part fails. It then calls ended with the reason.
func (n *Node) Start(ctx context.Context, ended func(error)) {
	n.cfg.Dataplane.Join(dataplane.Identity{
		NodeID: n.record.NodeID, Addr: n.record.DataAddr, Port: n.record.DataPathPort, GossipPort: n.cfg.Ports.Gossip,
		WireGuardPort: n.cfg.Ports.WireGuard, FixedWireGuardPort: n.cfg.Ports.Given.WireGuard,
	})
	n.cfg.Firewall.Join(n.record.Ports(n.cfg.Ports), n.record.Managers)
	told, _ := n.cfg.Keys()
	ctx, n.stop = context.WithCancel(ctx)
	go func() {
		err := n.run(ctx, told)
		n.SetError(err)
		n.Client.Close()
		close(n.done)
		ended(err)
	}()
}

// run runs all parts until ctx ends or one of them fails. told contains the WireGuard keys that the first session reports.
func (n *Node) run(ctx context.Context, told []wireguard.PublicKey) error {
	networks := machine.Networks() // before the first session reports them
	g, ctx := errgroup.WithContext(ctx)
	defer n.Features.Start(ctx)()
	if n.Manager != nil {
		g.Go(func() error { return n.Manager.Run(ctx) })
		g.Go(func() error { return n.keepRaftAddress(ctx) })
		g.Go(func() error { return n.keepLock(ctx) })
		g.Go(func() error { return n.awaitDemotion(ctx) })
	} else {
		g.Go(func() error { return n.awaitManagersCall(ctx) })
		g.Go(func() error { return n.servePort(ctx) })
	}
	g.Go(func() error { return n.Agent.Run(ctx) })
	g.Go(func() error { return n.renew(ctx) })
	g.Go(func() error { return n.searchManagers(ctx) })
	g.Go(func() error { return n.settle(ctx) })
	g.Go(func() error { return n.awaitRole(ctx) })
	g.Go(func() error { return n.Liveness.Run(ctx) })
	g.Go(func() error { return n.tunnel.Run(ctx) })
	g.Go(func() error { return n.Bulk.Run(ctx) })
	g.Go(func() error { return n.awaitMove(ctx) })
	g.Go(func() error { return n.keepLocated(ctx) })
	g.Go(func() error { return n.announceReached(ctx) })
	g.Go(func() error { return n.announceKeys(ctx, told) })
	g.Go(func() error { return n.announceNetworks(ctx, networks) })
	if n.cfg.Witness != nil {
		g.Go(func() error { n.keepWitness(ctx); return nil })
	}
	if n.cfg.Monitor != nil {
		g.Go(func() error { n.cfg.Monitor(ctx, n); return nil })
	}
	return g.Wait()
}

// Stop ends the node and waits until it has ended. Its containers keep running.
func (n *Node) Stop() {
	n.stop()
	<-n.done
}

// Ended reports whether the node has ended, and the reason.
func (n *Node) Ended() (bool, error) {
	select {
	case <-n.done:
		n.mu.Lock()
		defer n.mu.Unlock()
		return true, n.err
	default:
		return false, nil
	}
}

// SetError replaces the reason that Ended returns.
func (n *Node) SetError(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err = err
}

// Record returns the node's current record of its cluster.
func (n *Node) Record() Record {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.record
}

// Ports returns the ports that the node uses.
func (n *Node) Ports() ports.Ports { return n.cfg.Ports }

// learn passes a new view to the parts that need it.
func (n *Node) learn(v agent.View) {
	if len(v.Nodes) > 0 { // otherwise no manager has sent it
		n.Liveness.Learn(v)
		n.Features.Learn(v)
		tick.Wake(n.admitted)
	}
	n.cfg.Firewall.SetNodes(v.Nodes)
	n.Bulk.SetNodes(v.Nodes)
	own := n.Record()
	for _, p := range v.Nodes {
		if p.ID != own.NodeID {
			continue
		}
		if p.Role != "" {
			replace(n.role, p.Role)
		}
		n.noteSource(p)
		n.unreached.Store(p.Unreached)
		if here := p.OwnAddr() == own.DataAddr; n.listed.Swap(here) && !here && p.DataAddr.IsValid() {
			n.Agent.Announce() // a clone got a session with another manager at the same time, and a new session decides between the two
		}
	}
}

// replace sends v to a channel of capacity 1. It drops an older value that was not received.
func replace[T any](c chan T, v T) {
	select {
	case <-c:
	default:
	}
	c <- v
}

func (n *Node) saveManagers(peers []swarm.Peer) {
	before := n.Record().Managers
	n.cfg.Firewall.SetManagers(peers)
	for _, p := range before {
		if !slices.Contains(peers, p) {
			n.tunnel.Disconnect(p.Addr)
		}
	}
	n.changeRecord(func(rec *Record) { rec.Managers = peers })
}

// changeRecord changes the record, and saves it if it differs then.
func (n *Node) changeRecord(change func(*Record)) {
	n.mu.Lock()
	before := n.record
	change(&n.record)
	same := reflect.DeepEqual(before, n.record)
	n.mu.Unlock()
	if !same {
		n.saveRecord()
	}
}

// Save saves the record, unless the machine may be a clone. Its next start must then notice the new address again.
func (n *Node) Save() error {
	n.saving.Lock()
	defer n.saving.Unlock()
	if n.Unconfirmed() {
		return nil
	}
	rec := n.Record()
	return rec.Save(n.cfg.Dir)
}

func (n *Node) saveRecord() {
	if err := n.Save(); err != nil {
		n.log.Error("cannot save membership", "error", err)
	}
}
