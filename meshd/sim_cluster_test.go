package meshd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/alerts"
	"github.com/meshd/meshd/meshd/features/devices"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/orchestrator/transport/tunnel"
)

// A simulation is a whole cluster in this process and in virtual time (testing/synctest). Managers are assembled as in the daemon, with
// raft on disk, TLS, control loops and the Engine API, and there are agents. The network is simulated by rpctest, and the engine and the
// data plane by agenttest. Hours of virtual time take seconds. It must be created inside of synctest's bubble.
type simulation struct {
	features feature.List
	testing.TB
	rng     *rand.Rand // the test's goroutine only
	network *rpctest.Network
	nodes   []*simNode // managers first
	ca      *certs.CA
	cluster string
	log     *slog.Logger
	inbox   simInboxes
	// unlockKeys is set if managers have disks that can fail, take snapshots often, and follow autolock.
	unlockKeys *simKeys
}

// simNode is one machine. Its engine and its disk survive a stop of its daemon.
type simNode struct {
	api.Node // the methods that are not implemented below are never called

	sim    *simulation
	id     string
	name   string
	addr   netip.AddrPort
	keeper *certs.Keeper
	dir    string
	engine *simEngine
	guard  *agenttest.Guard
	api    *api.Server
	host   *simHost // nil if the node's volumes have no files
	disk   simDisk

	mu      sync.Mutex       // guards the following fields
	manager *manager.Manager // nil on workers and while the daemon is down
	vault   *certs.Vault
	agent   *agent.Agent
	client  *rpc.Client
	up      bool
	skew    time.Duration // offset of the node's clock
	stop    func()
}

// newSimulation starts a cluster and waits until all its nodes are ready.
func newSimulation(t testing.TB, seed uint64, managers, workers int, options ...func(*simulation)) *simulation {
	t.Helper()
	level := slog.LevelError + 1
	if os.Getenv("SIM_LOG") != "" {
		level = slog.LevelInfo
	}
	s := &simulation{
		TB: t, rng: rand.New(rand.NewPCG(seed, 1)), network: rpctest.New(),
		log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})),
	}
	for _, option := range options {
		option(s)
	}
	s.features = Machine{Alerts: alerts.Machine{Open: s.inbox.open}}.Features()
	first := s.node(0, seed)
	found, err := admission.InitCluster(context.Background(), admission.InitConfig{
		Request: swarm.InitRequest{DefaultAddrPool: []netip.Prefix{netip.MustParsePrefix("10.32.0.0/16")}, SubnetSize: 26},
		Addr:    first.addr.String(), DataAddr: first.addr.Addr(),
	})
	s.must(err)
	for _, c := range found.Batch.Changes {
		if o, ok := c.Object.(*store.Cluster); ok {
			s.ca, err = certs.ParseCA(o.RootCert, o.RootKey)
			s.must(err)
		}
	}
	s.cluster, first.id = found.ClusterID, found.NodeID
	first.keeper, err = certs.Create(filepath.Join(first.dir, "certificates"), found.KeyPEM, found.CertPEM, found.RootPEM)
	s.must(err)
	s.nodes = append(s.nodes, first)
	for i := 1; i < managers+workers; i++ {
		role := swarm.NodeRoleManager
		if i >= managers {
			role = swarm.NodeRoleWorker
		}
		n := s.node(i, seed)
		n.certify(admission.CertRole(role))
		o := &store.Node{DataAddr: n.addr.Addr()}
		o.ID, o.Spec.Role, o.Spec.Availability = n.id, role, swarm.NodeAvailabilityActive
		o.Status.State = swarm.NodeStateUnknown
		found.Batch.Changes = append(found.Batch.Changes, store.Change{Action: store.Create, Kind: o.Kind(), Key: o.Key(), Object: o})
		s.nodes = append(s.nodes, n)
	}
	for i, n := range s.nodes {
		n.start()
		if i == 0 {
			s.must(n.manager.Bootstrap())
			_, err := n.manager.Propose(s.ctx(), found.Batch)
			s.must(err)
		} else if n.manages() {
			s.must(first.manager.AddVoter(s.ctx(), n.id, n.addr.String()))
		}
	}
	s.until("all nodes are ready", func(v *store.View) error {
		for _, n := range v.Nodes() {
			if n.Status.State != swarm.NodeStateReady {
				return fmt.Errorf("node %s is %s: %s", n.ID, n.Status.State, n.Status.Message)
			}
		}
		return nil
	})
	return s
}

func (s *simulation) node(i int, seed uint64) *simNode {
	n := &simNode{
		sim: s, name: fmt.Sprintf("node%d", i+1), dir: s.memoryDir(),
		addr:   netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), DefaultControlPort),
		engine: newSimEngine(s.TB, seed+uint64(i)),
	}
	n.guard = agenttest.NewGuard(n.engine.Engine)
	n.api = api.New(api.Config{Node: n, Features: s.features, Engine: filepath.Join(n.dir, "no-engine.sock"), Logger: s.log})
	return n
}

// memoryDir returns a directory in memory, where fsync is fast, if the machine has one.
func (s *simulation) memoryDir() string {
	dir, err := os.MkdirTemp("/dev/shm", "meshd-sim-")
	if err != nil {
		return s.TempDir()
	}
	s.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (n *simNode) certify(role certs.Role) {
	key, csr, err := certs.NewRequest()
	n.sim.must(err)
	n.id, err = certs.NodeID(csr)
	n.sim.must(err)
	cert, err := n.sim.ca.Sign(csr, certs.Identity{NodeID: n.id, ClusterID: n.sim.cluster, Role: role}, 0)
	n.sim.must(err)
	n.keeper, err = certs.Create(filepath.Join(n.dir, "certificates"), key, cert, n.sim.ca.CertPEM())
	n.sim.must(err)
}

func (n *simNode) manages() bool { return n.keeper.Identity().Role == certs.RoleManager }

// start starts the simulated part of the node's daemon with the state on its disk.
func (n *simNode) start() {
	s := n.sim
	log := s.log.With("node", n.name)
	network := s.network.Host(n.name)
	client := rpc.NewClient(n.keeper).Over(network)
	ctx, cancel := context.WithCancel(context.Background())
	g, ctx := errgroup.WithContext(ctx)
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.manages() {
		raftDir := node.Dir(n.dir).Raft()
		vault, err := s.unlockKeys.open(raftDir)
		s.must(err)
		var raft consensus.Simulation
		if s.unlockKeys != nil {
			raft = consensus.Simulation{SnapshotAfter: 16, BeforeWrite: n.disk.write}
		}
		mgr, err := manager.Open(manager.Config{
			NodeID: n.id, ListenAddr: n.addr.String(), Addr: n.addr.String(), RaftDir: raftDir, Raft: raft,
			Keeper: n.keeper, Vault: vault, Client: client, Logger: log,
			Features: s.features,
			Network:  network, HostResponds: func(context.Context, netip.Addr) bool { return false },
		})
		s.must(err)
		n.manager, n.vault = mgr, vault
		if s.unlockKeys != nil {
			g.Go(func() error { return node.Autolock{Manager: mgr, Vault: vault, Keeper: n.keeper, Log: log}.Run(ctx) })
		}
		g.Go(func() error { return mgr.Run(ctx) })
		g.Go(func() error { return watchLives(ctx, s.TB, mgr.Store()) })
	}
	s.must(os.MkdirAll(filepath.Join(n.dir, "agent"), 0o700))
	cfg := agent.Config{
		NodeID: n.id, DataAddr: n.addr.Addr(), StateDir: filepath.Join(n.dir, "agent"), Managers: s.managers(),
		Client: agent.Remote(client), Runner: n.engine, Engine: n.engine, Dataplane: agenttest.NewDataplane(),
		Guard: n.guard, Logger: log, Now: n.now,
	}
	orders := http.NewServeMux()
	devices.Register(orders, n.handshakes)
	if n.host != nil {
		orders.Handle("/", n.startVolumes(ctx, g, client, &cfg))
	}
	calls := tunnel.NewNode(tunnel.NodeConfig{Dial: client.DialTunnel, Handler: orders, Logger: log})
	cfg.Tunnels = calls.Accept
	a := agent.New(cfg)
	g.Go(func() error { return calls.Run(ctx) })
	g.Go(func() error { return a.Run(ctx) })
	n.up, n.agent, n.client = true, a, client
	n.stop = func() {
		cancel()
		if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, consensus.ErrRemoved) {
			s.Errorf("%s ended: %v", n.name, err)
		}
		client.Close()
		n.mu.Lock()
		n.up, n.manager = false, nil
		n.mu.Unlock()
	}
}

// handshakes stands in for a gateway on a manager, which admits all devices.
func (n *simNode) handshakes() (map[netip.Addr]time.Time, error) {
	last := map[netip.Addr]time.Time{}
	n.control().Store().View(func(v *store.View) {
		for _, d := range v.Devices() {
			last[d.Addr] = time.Time{}
		}
	})
	return last, nil
}

// crash stops the daemon without any message to other nodes.
func (n *simNode) crash() {
	for _, o := range n.sim.nodes {
		if o != n {
			n.sim.network.Part(n.name, o.name)
		}
	}
	n.disk.set(diskOff, 0)
	n.stop()
	n.disk.set(diskHealthy, 0)
	for _, o := range n.sim.nodes {
		n.sim.network.Join(n.name, o.name)
	}
}

func (n *simNode) now() time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Now().Add(n.skew)
}

func (n *simNode) isUp() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.up
}

// control returns the node's manager, or nil while it is down.
func (n *simNode) control() *manager.Manager {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.manager
}

// Status implements api.Node.
func (n *simNode) Status() api.Status {
	return api.Status{State: swarm.LocalNodeStateActive, NodeID: n.id, NodeAddr: n.addr.Addr().String()}
}

// Manager implements api.Node.
func (n *simNode) Manager() (api.Control, bool) {
	m := n.control()
	return m, m != nil
}

// call sends a request to the node's Engine API. out may be nil. The status is 0 if the daemon is down or stopped before it answered.
func (n *simNode) call(ctx context.Context, method, path string, in, out any) (status int, message string) {
	if n.control() == nil && (n.host == nil || !n.isUp()) {
		return 0, "down"
	}
	body, err := json.Marshal(in)
	n.sim.must(err)
	if method == http.MethodDelete {
		body = nil
	}
	r := httptest.NewRequest(method, path, bytes.NewReader(body)).WithContext(ctx)
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	n.api.ServeHTTP(w, r)
	if w.Code == http.StatusInternalServerError && !strings.Contains(w.Body.String(), store.ErrSequence.Error()) { // Docker also returns 500 for that error
		n.sim.Errorf("%s %s through %s: unexpected error %s", method, path, n.name, w.Body)
	}
	if w.Code < 300 && out != nil && w.Body.Len() > 0 {
		n.sim.must(json.Unmarshal(w.Body.Bytes(), out))
	}
	return w.Code, w.Body.String()
}

func (s *simulation) managers() []swarm.Peer {
	var out []swarm.Peer
	for _, n := range s.nodes {
		if n.manages() {
			out = append(out, swarm.Peer{NodeID: n.id, Addr: n.addr.String()})
		}
	}
	return out
}

// live returns the managers whose daemon is running.
func (s *simulation) live() (out []*manager.Manager) {
	for _, n := range s.nodes {
		if m := n.control(); m != nil {
			out = append(out, m)
		}
	}
	return out
}

func (s *simulation) leader() *simNode {
	for _, n := range s.nodes {
		if m := n.control(); m != nil && m.IsLeader() {
			return n
		}
	}
	return nil
}

// until waits up to ten minutes of virtual time until holds returns nil for the store of each running manager.
func (s *simulation) until(what string, holds func(*store.View) error) {
	s.Helper()
	s.untilExcept(nil, what, holds)
}

// untilExcept is like until, but ignores one manager, which may leave raft before it learns of its demotion.
func (s *simulation) untilExcept(demoted *simNode, what string, holds func(*store.View) error) {
	s.Helper()
	var err error
	for range 600 {
		err = nil
		for _, m := range s.live() {
			if demoted == nil || m != demoted.control() {
				m.Store().View(func(v *store.View) { err = errors.Join(err, holds(v)) })
			}
		}
		if err == nil {
			return
		}
		<-time.After(time.Second)
	}
	s.live()[0].Store().View(func(v *store.View) { s.Log(describe(v)) })
	s.Fatalf("timeout waiting until %s: %v", what, err)
}

// close stops all daemons, and waits until messages in transit have arrived.
func (s *simulation) close() {
	for _, n := range s.nodes {
		n.disk.set(diskHealthy, 0)
		if n.isUp() {
			n.stop()
		}
	}
	<-time.After(time.Minute)
}

// ctx returns a context with the timeout for one step of a test.
func (s *simulation) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (s *simulation) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}
