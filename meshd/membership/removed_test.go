package membership

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/dataplane"
	"github.com/meshd/meshd/meshd/host/firewall"
	"github.com/meshd/meshd/meshd/host/ports"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/support/eventually"
)

// testMachine is a machine with a loopback address of its own. Its daemon can be restarted.
type testMachine struct {
	*Membership
	t    *testing.T
	addr string
	cfg  Config
	stop func()
}

type testEngine struct{ *agenttest.Engine }

func (testEngine) RemoveAll(context.Context) error { return nil }

type testDataplane struct{ *agenttest.Dataplane }

func (testDataplane) Join(dataplane.Identity)         {}
func (testDataplane) Leave()                          {}
func (testDataplane) Mask(_, _ map[string]bool)       {}
func (testDataplane) WarnOfRoutes([]protocol.Network) {}

// testMachines counts the machines of all tests, which run in parallel and need different addresses.
var testMachines atomic.Int32

func newTestMachine(t *testing.T) *testMachine {
	t.Helper()
	i := 1 + testMachines.Add(1)%250
	dir := t.TempDir()
	engine, err := net.Listen("unix", filepath.Join(dir, "engine.sock"))
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") })}
	go srv.Serve(engine)
	t.Cleanup(func() { srv.Close() })
	m := &testMachine{t: t, addr: fmt.Sprintf("127.%d.%d.%d:22377", 1+os.Getpid()%250, 1+os.Getpid()/250%250, i), cfg: Config{
		EngineSocket: engine.Addr().String(),
		Config: node.Config{
			Dir: node.Dir(dir), Engine: testEngine{agenttest.NewEngine()}, Dataplane: testDataplane{agenttest.NewDataplane()}, Firewall: testFirewall(dir),
			Keys: func() ([]wireguard.PublicKey, <-chan struct{}) { return nil, nil }, Handler: http.NotFoundHandler(),
			Ports: ports.Ports{Control: 22377, Gossip: 27946, DataPath: 4789}, Logger: slog.New(slog.NewTextHandler(t.Output(), nil)).With("machine", i),
		},
	}}
	m.start()
	t.Cleanup(func() { m.stop() })
	return m
}

func (m *testMachine) start() {
	m.t.Helper()
	m.must(m.tryStart())
}

// tryStart starts the daemon, and returns the error of its first attempt to resume.
func (m *testMachine) tryStart() error {
	ctx, cancel := context.WithCancel(context.Background())
	m.Membership = New(ctx, m.cfg)
	m.stop = func() {
		m.Close()
		cancel()
	}
	return m.Resume()
}

// keepsRaft reports whether the machine has a raft log on disk.
func (m *testMachine) keepsRaft() bool {
	_, err := os.Stat(filepath.Join(m.cfg.Dir.Raft(), "raft.key"))
	return !errors.Is(err, fs.ErrNotExist)
}

// newManagers creates a swarm with count managers.
func newManagers(t *testing.T, count int) (all []*testMachine) {
	t.Helper()
	for range count {
		all = append(all, newTestMachine(t))
	}
	first := all[0]
	if _, err := first.Init(t.Context(), swarm.InitRequest{ListenAddr: first.addr, AdvertiseAddr: first.addr}); err != nil {
		t.Fatal(err)
	}
	var token string
	first.Node().Manager.Store().View(func(v *store.View) { token = v.Cluster().JoinTokens.Manager })
	for _, m := range all[1:] {
		err := m.Join(t.Context(), swarm.JoinRequest{ListenAddr: m.addr, AdvertiseAddr: m.addr, JoinToken: token, RemoteAddrs: []string{first.addr}})
		if err != nil {
			t.Fatal(err)
		}
	}
	eventually.True(t, "all managers have a vote", func() bool {
		voters := 0
		for _, member := range all[0].Node().Manager.Members() {
			if member.Voter {
				voters++
			}
		}
		return voters == len(all)
	})
	return all
}

// change changes the node of other through the manager m.
func (m *testMachine) change(other *testMachine, change func(*store.Tx, *store.Node)) {
	m.t.Helper()
	id, raft := other.Node().Record().NodeID, m.Node().Manager
	err := store.Transact(m.t.Context(), raft.Store(), raft, func(tx *store.Tx) error {
		n := *tx.Node(id)
		change(tx, &n)
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

func demote(tx *store.Tx, n *store.Node) {
	n.Spec.Role, n.ManagerStatus = swarm.NodeRoleWorker, nil
	tx.Update(n)
}

func remove(tx *store.Tx, n *store.Node) {
	tx.Remove(n)
	tx.BlockNodes(time.Now(), time.Now().Add(time.Hour), n.ID)
}

// A manager that is demoted and removed at once never gets a worker's certificate. Its raft log has all secrets of the swarm.
func TestRemovedManagerErasesRaft(t *testing.T) {
	t.Parallel()
	all := newManagers(t, 3)
	all[0].change(all[2], demote)
	all[0].change(all[2], remove)
	eventually.True(t, "the raft log is erased", func() bool { return !all[2].keepsRaft() })
	if !all[0].keepsRaft() || !all[1].keepsRaft() {
		t.Error("another manager has lost its raft log")
	}
	if _, err := all[2].Init(t.Context(), swarm.InitRequest{ForceNewCluster: true}); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("a new cluster without the log: %v", err)
	}

	all[2].stop()
	all[2].start()
	again := all[2].Node()
	eventually.True(t, "the restarted manager learns that it was removed", func() bool {
		_, err := again.Ended()
		return errors.Is(err, agent.ErrRemoved) && !all[2].keepsRaft()
	})
	if err := all[2].Leave(t.Context(), true); err != nil {
		t.Error(err)
	}
}

// A manager that was removed while its daemon did not run learns of it after the next start.
func TestManagerRemovedWhileOffErasesRaft(t *testing.T) {
	t.Parallel()
	all := newManagers(t, 3)
	all[2].stop()
	all[0].change(all[2], demote)
	all[0].change(all[2], remove)
	all[2].start()
	eventually.True(t, "the raft log is erased", func() bool { return !all[2].keepsRaft() })
}

// A node without a valid certificate gets no session in which it would learn of its removal.
func TestManagerRemovedBeforeItsCertificateExpiredErasesRaft(t *testing.T) {
	t.Parallel()
	all := newManagers(t, 3)
	all[2].stop()
	all[0].change(all[2], demote)
	all[0].change(all[2], remove)
	all[2].expireCertificate(all[0])
	all[2].start()
	eventually.True(t, "the raft log is erased", func() bool { return !all[2].keepsRaft() })
}

// expireCertificate replaces the certificate on the machine's disk with one that has expired.
func (m *testMachine) expireCertificate(manager *testMachine) {
	m.t.Helper()
	vault, err := certs.OpenVault(m.cfg.Dir.Raft(), nil, false)
	if m.keepsRaft() {
		m.must(err)
	}
	k, err := certs.Load(m.cfg.Dir.Certificates(), vault)
	m.must(err)
	var ca *certs.CA
	manager.Node().Manager.Store().View(func(v *store.View) { ca, err = certs.ParseCA(v.Cluster().RootCert, v.Cluster().RootKey) })
	m.must(err)
	key, csr, err := k.Request()
	m.must(err)
	cert, err := ca.Sign(csr, k.Identity(), time.Nanosecond)
	m.must(err)
	m.must(k.Replace(key, cert, k.RootPEM()))
}

func (m *testMachine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestDemotedManagerErasesRaft(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		count, demoted int
		off            bool
	}{{"one of two", 2, 1, false}, {"leader of two", 2, 0, false}, {"leader of three", 3, 0, false}, {"off", 3, 2, true}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			all := newManagers(t, c.count)
			demoted, other := all[c.demoted], all[(c.demoted+1)%c.count]
			if c.off {
				demoted.stop()
			}
			other.change(demoted, demote)
			if c.off {
				demoted.start()
			}
			eventually.True(t, "the raft log is erased", func() bool { return !demoted.keepsRaft() })
			eventually.True(t, "the node is a worker", func() bool { return demoted.Node().Manager == nil })
		})
	}
}

// One of two managers cannot remove the other one without its vote.
func TestRemovedManagerOfTwoErasesRaft(t *testing.T) {
	t.Parallel()
	all := newManagers(t, 2)
	all[0].change(all[1], demote)
	all[0].change(all[1], remove)
	eventually.True(t, "the raft log is erased", func() bool { return !all[1].keepsRaft() })
}

// A manager recovered with --force-new-cluster rejects the other managers, whose logs may have newer data.
func TestRecoveredManagerMakesNobodyEraseRaft(t *testing.T) {
	t.Parallel()
	for _, count := range []int{2, 3} {
		t.Run(fmt.Sprint(count), func(t *testing.T) { testRecoveredManagerMakesNobodyEraseRaft(t, count) })
	}
}

func testRecoveredManagerMakesNobodyEraseRaft(t *testing.T, count int) {
	t.Parallel()
	all := newManagers(t, count)
	for _, m := range all[1:] {
		m.stop()
	}
	if _, err := all[0].Init(t.Context(), swarm.InitRequest{ForceNewCluster: true}); err != nil {
		t.Fatal(err)
	}
	all[1].start()
	lost := all[1].Node()
	eventually.True(t, "the lost manager learns that it was removed", func() bool {
		_, err := lost.Ended()
		return errors.Is(err, agent.ErrRemoved)
	})
	if lost.RaftObsolete(t.Context()) {
		t.Error("one manager is enough to declare a raft log obsolete")
	}
	if !all[1].keepsRaft() {
		t.Error("the raft log is erased")
	}
}

// A manager recovered with --force-new-cluster still lists nodes as workers if they were promoted while it was cut off.
// They must keep their newer raft logs, and must not bring them into the recovered cluster if they are promoted there.
func TestRecoveredManagerDemotesNobody(t *testing.T) {
	t.Parallel()
	t.Run("worker", func(t *testing.T) { testRecoveredManagerDemotesNobody(t, demote) })
	t.Run("promoted", func(t *testing.T) { testRecoveredManagerDemotesNobody(t, promote) })
}

func testRecoveredManagerDemotesNobody(t *testing.T, setRole func(*store.Tx, *store.Node)) {
	t.Parallel()
	all := newManagers(t, 3)
	cutOff, other := all[0], all[1]
	var token string
	cutOff.Node().Manager.Store().View(func(v *store.View) { token = v.Cluster().JoinTokens.Worker })
	promoted := newTestMachine(t)
	promoted.must(promoted.Join(t.Context(), swarm.JoinRequest{
		ListenAddr: promoted.addr, AdvertiseAddr: promoted.addr, JoinToken: token, RemoteAddrs: []string{cutOff.addr},
	}))
	cutOff.stop()
	eventually.True(t, "the others have a leader", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return other.Node().Manager.Barrier(ctx) == nil
	})
	other.change(promoted, promote)
	other.awaitVote(promoted)
	for _, m := range []*testMachine{other, all[2], promoted} {
		m.stop()
	}
	cutOff.start()
	if _, err := cutOff.Init(t.Context(), swarm.InitRequest{ForceNewCluster: true}); err != nil {
		t.Fatal(err)
	}
	cutOff.change(promoted, setRole)
	promoted.start()
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if !promoted.keepsRaft() {
			t.Fatal("a manager has erased a log that is newer than that of the recovered one")
		}
	}
	if members := cutOff.Node().Manager.Members(); len(members) != 1 {
		t.Errorf("the recovered cluster has the members %v", members)
	}
}

// A restored state replaces that of all former managers.
func TestFormerManagerBecomesWorkerOfRestoredSwarm(t *testing.T) {
	t.Parallel()
	all := newManagers(t, 3)
	restored, former := all[0], all[1]
	var backup bytes.Buffer
	restored.must(restored.Node().Manager.Store().Snapshot()(&backup))
	state := store.New()
	restored.must(state.Restore(bytes.NewReader(backup.Bytes())))
	if _, err := restored.Restore(t.Context(), state, api.RestoreRequest{Leave: true}); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "still works") {
		t.Fatalf("while the other managers work: %v", err)
	}
	for _, m := range all[1:] {
		m.stop()
	}
	state = store.New()
	restored.must(state.Restore(bytes.NewReader(backup.Bytes())))
	if _, err := restored.Restore(t.Context(), state, api.RestoreRequest{Leave: true}); err != nil {
		t.Fatal(err)
	}
	former.start()
	eventually.True(t, "the former manager is a worker", func() bool { return former.Node().Manager == nil && !former.keepsRaft() })
}

// testFirewall returns a firewall that opens nothing.
func testFirewall(dir string) *firewall.Firewall {
	return firewall.New(firewall.Config{
		File: filepath.Join(dir, "nodes.json"), Open: func(overlay.NodePorts) error { return nil }, Logger: slog.New(slog.DiscardHandler),
	})
}
