package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
	"github.com/meshd/meshd/meshd"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/feature"
	"github.com/meshd/meshd/meshd/features/alerts"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/meshd/features/volumes/disk/disktest"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/orchestrator/transport/rpc/rpctest"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/stored"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// at runs a test in virtual time that begins at a given moment.
func at(t *testing.T, now time.Time, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		<-time.After(time.Until(now))
		t.Cleanup(func() { <-time.After(time.Minute) }) // for messages in transit
		test(t)
	})
}

var patience = eventually.Within(time.Minute).Every(100 * time.Millisecond)

// machine runs a node on its files: a manager and an agent as in the daemon, with a fake engine and a simulated network.
type machine struct {
	api.Node // the methods that are not implemented below are never called

	t      *testing.T
	dir    node.Dir
	record *node.Record
	keeper *certs.Keeper
	vault  *certs.Vault
	engine *engine
	log    *slog.Logger

	// These are those of the last start.
	network   *rpctest.Network
	manager   *manager.Manager
	agent     *agent.Agent
	disk      *disk.Node
	dataplane *agenttest.Dataplane
	stop      func()
}

// openMachine reads the membership in root/meshd. The engine's volumes are below root/docker.
func openMachine(t *testing.T, root, unlockKey string) *machine {
	t.Helper()
	m := &machine{t: t, dir: node.Dir(filepath.Join(root, "meshd"))}
	m.log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})).With("machine", filepath.Base(root))
	m.record = must(node.Load(m.dir))
	vault, err := certs.OpenVault(m.dir.Raft(), must(certs.ParseUnlockKey(unlockKey)), false)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // workers have no vault
		t.Fatal(err)
	}
	m.vault, m.keeper = vault, must(certs.Load(m.dir.Certificates(), vault))

	m.engine = &engine{Engine: agenttest.NewEngine(), files: &disktest.Engine{Root: filepath.Join(root, "docker")}}
	return m
}

// withRaft replays the raft log of a manager without any control loop, and calls use.
func withRaft(t *testing.T, dir, id string, vault *certs.Vault, use func(*store.Store, store.Proposer)) {
	t.Helper()
	keeper := certstest.Keeper(t, must(certs.NewCA()), t.TempDir(), id, certs.RoleManager)
	s, log, network := store.New(), quiet, rpctest.New().Host(id)
	client := rpc.NewClient(keeper).Over(network)
	defer client.Close()
	raft := must(consensus.Open(consensus.Config{
		Dir: dir, Vault: vault, NodeID: id, Addr: managerAddr.String(), Store: s, Client: client, Logger: log,
		Server: rpc.NewServer(rpc.Config{Keeper: keeper, Network: network, Logger: log}), Fatal: func(err error) { t.Error(err) },
	}))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { _ = raft.Run(ctx) })
	check(raft.Barrier(ctx))
	use(s, raft)
}

// managerAddr is the address of a manager whose own one was not recorded.
var managerAddr = netip.MustParseAddrPort("192.0.2.1:2377")

// newManager gives the raft log below root a membership and a certificate, and returns its machine.
func newManager(t *testing.T, root, id string, c *store.Cluster) *machine {
	t.Helper()
	dir := node.Dir(filepath.Join(root, "meshd"))
	key, csr, err := certs.NewRequest()
	check(err)
	ca := must(certs.ParseCA(c.RootCert, c.RootKey))
	cert := must(ca.Sign(csr, certs.Identity{NodeID: id, ClusterID: c.ID, Role: certs.RoleManager}, 0))
	must(certs.Create(dir.Certificates(), key, cert, c.RootCert))
	record := node.Record{NodeID: id, ClusterID: c.ID, AdvertiseAddr: managerAddr, DataAddr: managerAddr.Addr()}
	record.Managers = []swarm.Peer{{NodeID: id, Addr: managerAddr.String()}}
	check(record.Save(dir))
	return openMachine(t, root, "")
}

// restore restores a backup on a new machine, and starts it.
func restore(t *testing.T, s *store.Store) *machine {
	t.Helper()
	found := must(admission.Restore(t.Context(), admission.RestoreConfig{
		Store: s, Description: describe("new"), Addr: managerAddr.String(), DataAddr: managerAddr.Addr(),
	}))
	root := t.TempDir()
	dir := node.Dir(filepath.Join(root, "meshd")).Raft()
	check(os.MkdirAll(dir, 0o700))
	check(consensus.Seed(consensus.Config{
		Dir: dir, Vault: must(certs.OpenVault(dir, nil, true)), NodeID: found.NodeID, Addr: managerAddr.String(), Store: s,
		Logger: quiet,
	}))
	m := newManager(t, root, found.NodeID, found.Cluster)
	m.engine.hostname = "new"
	m.start(rpctest.New())
	return m
}

func (m *machine) start(network *rpctest.Network) {
	m.network = network
	rec, host := m.record, network.Host(m.record.NodeID)
	client := rpc.NewClient(m.keeper).Over(host)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	run := func(part func(context.Context) error) {
		running.Go(func() {
			if err := part(ctx); ctx.Err() == nil {
				m.t.Errorf("a part of node %s has ended: %v", rec.NodeID, err)
			}
		})
	}
	m.stop = sync.OnceFunc(func() { cancel(); running.Wait(); client.Close() })
	m.t.Cleanup(m.stop)
	managers := rec.Managers
	if m.keeper.Identity().Role == certs.RoleManager {
		managers = []swarm.Peer{{NodeID: rec.NodeID, Addr: rec.AdvertiseAddr.String()}}
		m.manager = must(manager.Open(manager.Config{
			Features: features(),
			NodeID:   rec.NodeID, ListenAddr: rec.AdvertiseAddr.String(), Addr: rec.AdvertiseAddr.String(), Managers: rec.Managers,
			RaftDir: m.dir.Raft(), Keeper: m.keeper, Vault: m.vault, Client: client, Network: host, Version: version, Logger: m.log,
			HostResponds: func(context.Context, netip.Addr) bool { return false },
		}))
		run(m.manager.Run)
	}
	m.disk = disk.New(disk.Config{
		Engine: m.engine.files, Journal: m.file("volumes.json"), Logger: m.log,
		Protect: func(context.Context, []string) (func(), error) { return func() {}, nil },
	})
	check(os.MkdirAll(m.dir.Agent(), 0o700))
	m.dataplane = agenttest.NewDataplane()
	m.agent = agent.New(agent.Config{
		NodeID: rec.NodeID, DataAddr: rec.DataAddr, StateDir: m.dir.Agent(), Managers: managers, Resumed: true,
		Client: agent.Remote(client), Runner: m.engine, Engine: m.engine, Dataplane: m.dataplane, Volumes: m.disk,
		Keys: m.keys, Logger: m.log,
	})
	run(m.agent.Run)
}

// keys returns the public WireGuard keys of the node's file.
func (m *machine) keys() (out []protocol.EncryptionKey) {
	for _, k := range must(wireguard.OpenKeyring(m.file("wireguard.json"), wellknown.WireGuardPort)).Public() {
		out = append(out, protocol.EncryptionKey{Epoch: k.Epoch, Key: k.Key[:], Port: k.Port})
	}
	return out
}

func (m *machine) file(name string) string { return filepath.Join(string(m.dir), name) }

// Status implements api.Node.
func (m *machine) Status() api.Status {
	return api.Status{State: swarm.LocalNodeStateActive, NodeID: m.record.NodeID, NodeAddr: m.record.DataAddr.String()}
}

// Manager implements api.Node.
func (m *machine) Manager() (api.Control, bool) { return m.manager, m.manager != nil }

// get returns a response of the API.
func (m *machine) get(path string) []byte {
	m.t.Helper()
	w := httptest.NewRecorder()
	server := api.New(api.Config{Node: m, Features: features(), Engine: m.file("no-engine.sock"), Logger: m.log})
	server.ServeHTTP(w, httptest.NewRequestWithContext(m.t.Context(), http.MethodGet, path, nil))
	if w.Code != http.StatusOK {
		m.t.Errorf("%s: status %d: %s", path, w.Code, w.Body)
	}
	return w.Body.Bytes()
}

// await waits until a condition holds for the manager's store.
func (m *machine) await(what string, holds func(*store.View) error) {
	m.t.Helper()
	patience.NoError(m.t, what, func() (err error) {
		m.manager.Store().View(func(v *store.View) { err = holds(v) })
		return err
	})
}

// awaitLevel waits for a level, and gives the control loops some time. The level must not rise further.
func (m *machine) awaitLevel(level store.Level) {
	m.t.Helper()
	reached := func(v *store.View) error {
		if v.Level() != level {
			return fmt.Errorf("the level is %d, want %d", v.Level(), level)
		}
		return nil
	}
	m.await("the level has risen", reached)
	<-time.After(20 * time.Second)
	m.await("the level has stayed", reached)
}

// afterEachRestart calls verify when the cluster has the newest level, after a restart that replays the migrations, and after one
// from a snapshot.
func (m *machine) afterEachRestart(verify func()) {
	m.t.Helper()
	restart := func() { m.stop(); m.start(m.network) }
	for _, step := range []func(){func() {}, restart, func() { check(m.manager.Snapshot()); restart() }} {
		step()
		m.awaitLevel(store.Capability)
		m.checkDefaults(true, true)
		verify()
	}
}

// checkDefaults checks whether the cluster pins volumes and limits logs.
func (m *machine) checkDefaults(pinned, limited bool) {
	m.t.Helper()
	m.manager.Store().View(func(v *store.View) {
		if c := v.Cluster(); c.PinsVolumes != pinned || c.LimitsLogs != limited {
			m.t.Errorf("level %d pins volumes: %t, and limits logs: %t; want %t and %t", v.Level(), c.PinsVolumes, c.LimitsLogs, pinned, limited)
		}
	})
}

func objectsOf(t *testing.T, s *store.Store) []stored.Object {
	t.Helper()
	var snapshot bytes.Buffer
	check(s.Snapshot()(&snapshot))
	return stored.InSnapshot(t, &snapshot)
}

// engine has containers in memory, and volumes on disk.
type engine struct {
	*agenttest.Engine
	files    *disktest.Engine
	hostname string
}

// attach gives the engine the standalone container of an attachment.
func (e *engine) attach(t *store.Task) {
	c := protocol.Attached{TaskID: t.ID, ContainerID: t.Spec.NetworkAttachmentSpec.ContainerID, Name: t.Name, Running: true}
	for _, a := range t.NetworksAttachments {
		c.Networks = append(c.Networks, protocol.AttachedTo{ID: a.Network.ID, Addrs: a.Addresses})
	}
	e.Attach(c)
}

const version = "1.2.3"

func describe(hostname string) swarm.NodeDescription {
	d := swarm.NodeDescription{Hostname: hostname, Platform: swarm.Platform{OS: "linux", Architecture: "x86_64"}}
	d.Engine.Plugins = []swarm.PluginDescription{store.Plugin(capability.NetworkPolicy), store.Plugin(capability.VolumeOps)}
	return store.WithVersion(d, version)
}

// Describe implements agent.Engine.
func (e *engine) Describe(context.Context) (swarm.NodeDescription, error) {
	return describe(e.hostname), nil
}

// Volumes implements agent.Engine.
func (e *engine) Volumes(context.Context) (out []protocol.Volume, changed <-chan struct{}, _ error) {
	entries, _ := os.ReadDir(filepath.Join(e.files.Root, "volumes")) // a new machine has none
	for _, entry := range entries {
		if v := (protocol.Volume{Name: entry.Name(), Options: volumes.Checksum("local", nil)}); v.Valid() {
			out = append(out, v)
		}
	}
	return out, nil, nil
}

func features() feature.List {
	refuse := func(string) (alerts.Target, error) { return nil, errors.New("tests send no messages") }
	return meshd.Machine{Alerts: alerts.Machine{Open: refuse}}.Features()
}
