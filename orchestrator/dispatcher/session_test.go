package dispatcher

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/dispatcher/render"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
)

func newRand(t *testing.T) *rand.Rand {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 1))
}

// testCluster runs dispatchers on the store of a cluster.
type testCluster struct{ *dispatchertest.Cluster }

func newTestCluster(t *testing.T) *testCluster { return &testCluster{dispatchertest.New(t)} }

// start runs a dispatcher with the store of the cluster. By default it leads.
func (w *testCluster) start(cfg Config) *Dispatcher {
	w.T.Helper()
	cfg.Store, cfg.Proposer = w.Store, w.Proposer
	if cfg.Leader == nil {
		cfg.Leader = func() (string, string, bool) { return "n1", "n1:2377", true }
	}
	if cfg.Lease == 0 {
		cfg.Lease = time.Hour
	}
	d := New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- d.Run(ctx) }()
	w.T.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			w.T.Errorf("Run: %v", err)
		}
	})
	<-d.ready
	if _, _, leads := cfg.Leader(); leads { // the first check of leases changes n1
		d.liveness.Heartbeat("n1")
		eventually.True(w.T, "the manager status of the leader", func() bool { return w.Node("n1").ManagerStatus != nil })
	}
	return d
}

// agent receives the messages of a session without a network connection.
type agent struct {
	t        *testing.T
	messages chan *protocol.Message
	ended    chan error
	stop     context.CancelCauseFunc
}

func connect(t *testing.T, d *Dispatcher, node string) *agent {
	t.Helper()
	ctx, end := context.WithCancelCause(context.Background())
	s, err := d.openSession(node, end)
	if err != nil {
		t.Fatal(err)
	}
	a := &agent{t: t, messages: make(chan *protocol.Message), ended: make(chan error, 1), stop: end}
	go func() {
		defer d.closeSession(s)
		a.ended <- d.stream(ctx, s, func(m *protocol.Message) error {
			select {
			case a.messages <- m:
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
	}()
	t.Cleanup(func() { end(nil) })
	return a
}

// until reads messages until ok returns true for one, and returns it.
func (a *agent) until(what string, ok func(*protocol.Message) bool) *protocol.Message {
	a.t.Helper()
	deadline := time.After(time.Minute)
	for {
		select {
		case m := <-a.messages:
			if ok(m) {
				return m
			}
		case err := <-a.ended:
			a.t.Fatalf("session ended waiting for %s: %v", what, err)
		case <-deadline:
			a.t.Fatalf("no message with %s", what)
		}
	}
}

func networkIn(m *protocol.Message, id string) *protocol.NetworkChange {
	for i, n := range m.Networks {
		if n.ID == id {
			return &m.Networks[i]
		}
	}
	return nil
}

func stateIn(m *protocol.Message, network, task string) protocol.EndpointState {
	if n := networkIn(m, network); n != nil {
		for _, e := range n.Endpoints {
			if e.TaskID == task {
				return e.State
			}
		}
	}
	return ""
}

func TestSessionStartsWithFullState(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	d := w.start(Config{})
	a := connect(t, d, "n1")

	first := <-a.messages
	if first.Tasks == nil || !first.Tasks.Full || len(first.Tasks.Set) != 1 || len(first.Nodes) != 3 || first.Heartbeat == 0 {
		t.Fatalf("first message: %+v", first)
	}
	if networkIn(first, dispatchertest.MeshNet) == nil || networkIn(first, dispatchertest.UserNet) == nil {
		t.Fatalf("networks of the first message: %+v", first.Networks)
	}

	w.Add(dispatchertest.Task("w2", "web", "n2", 12, swarm.TaskStateAssigned))
	m := a.until("w2 starting", func(m *protocol.Message) bool {
		return stateIn(m, dispatchertest.UserNet, "w2") == protocol.EndpointStarting
	})
	if m.Tasks != nil {
		t.Errorf("a change of another node's task sent tasks: %+v", m.Tasks)
	}
	old := networkIn(m, dispatchertest.UserNet).Revision

	w.Set("w2", swarm.TaskStateRunning, swarm.TaskStateRunning)
	m = a.until("w2 serving", func(m *protocol.Message) bool {
		return stateIn(m, dispatchertest.MeshNet, "w2") == protocol.EndpointServing
	})
	if n := networkIn(m, dispatchertest.UserNet); n == nil || n.Revision <= old || n.Revision < w.Index() {
		t.Errorf("revision after %d: %+v", old, n)
	}

	w.Set("w1", swarm.TaskStateRunning, swarm.TaskStateRemove)
	m = a.until("w1 to stop", func(m *protocol.Message) bool { return m.Tasks != nil })
	if len(m.Tasks.Set) != 1 || m.Tasks.Set[0].Task.DesiredState != swarm.TaskStateRemove {
		t.Fatalf("tasks: %+v", m.Tasks)
	}
	w.Set("w1", swarm.TaskStateShutdown, swarm.TaskStateRemove)
	m = a.until("w1 gone", func(m *protocol.Message) bool { return m.Tasks != nil })
	if len(m.Tasks.Remove) != 1 || len(m.NetworksGone) != 1 || m.NetworksGone[0] != dispatchertest.UserNet {
		t.Fatalf("message: %+v", m)
	}
}

func TestReportedStatusIsNotSentBack(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("d1", "db", "n1", 13, swarm.TaskStateAssigned))
	d := w.start(Config{Config: liveness.Config{Heartbeat: 30 * time.Millisecond}})
	a := connect(t, d, "n1")
	<-a.messages
	w.Set("d1", swarm.TaskStatePreparing, swarm.TaskStateRunning)
	a.until("a heartbeat", func(m *protocol.Message) bool {
		if m.Tasks != nil {
			t.Fatalf("the node got the status that it reported: %+v", m.Tasks)
		}
		return m.Heartbeat > 0
	})
}

// On the mesh network, nodes get the tasks of others only if their service publishes a port.
func TestTasksOnMeshNetwork(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	a, b := connect(t, d, "n1"), connect(t, d, "n2")
	before := networkIn(<-b.messages, dispatchertest.MeshNet).Revision
	<-a.messages
	w.Add(dispatchertest.Task("d1", "db", "n1", 13, swarm.TaskStateRunning))
	a.until("its own task", func(m *protocol.Message) bool {
		return stateIn(m, dispatchertest.MeshNet, "d1") == protocol.EndpointServing
	})
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	m := b.until("the published task", func(m *protocol.Message) bool { return networkIn(m, dispatchertest.MeshNet) != nil })
	if stateIn(m, dispatchertest.MeshNet, "w1") != protocol.EndpointServing || stateIn(m, dispatchertest.MeshNet, "d1") != "" {
		t.Errorf("mesh: %+v", networkIn(m, dispatchertest.MeshNet))
	}
	if networkIn(m, dispatchertest.MeshNet).Revision <= before {
		t.Error("the revision did not increase")
	}
}

func TestSlowSessionDoesNotDelayOthers(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	connect(t, d, "n2") // never reads
	a := connect(t, d, "n1")
	<-a.messages
	for i := range byte(50) {
		w.Add(dispatchertest.Task("w"+string(rune('A'+i)), "web", "n2", 20+i, swarm.TaskStateRunning))
	}
	seen := map[string]bool{} // in one message or several
	a.until("all 50", func(m *protocol.Message) bool {
		if n := networkIn(m, dispatchertest.MeshNet); n != nil {
			for _, e := range n.Endpoints {
				seen[e.TaskID] = true
			}
		}
		return len(seen) >= 50
	})
}

func TestNodeShutdown(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n2", 11, swarm.TaskStateRunning))
	d := w.start(Config{})
	describe := func(stopping bool) {
		t.Helper()
		req := protocol.SessionRequest{Description: current(w.Node("n2").Description), Stopping: stopping}
		if err := d.submit(t.Context(), report{node: "n2", description: &req}); err != nil {
			t.Fatal(err)
		}
	}
	describe(true)
	if n := w.Node("n2"); n.Status.State != swarm.NodeStateDisconnected || !render.Node(n).Stopping || placement.Usable(n) {
		t.Errorf("while the node shuts down: %+v", n.Status)
	}
	w.Set("w1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	if late := d.lateForTask("w1"); !slices.Contains(late, "n2") {
		t.Errorf("the drain waits for %v, not for the node that shuts down", late)
	}
	if d.liveness.MarkStopped("n2"); w.Node("n2").Status.State == swarm.NodeStateDown {
		t.Error("the node is down although a task still runs")
	}
	w.Set("w1", swarm.TaskStateShutdown, swarm.TaskStateShutdown)
	if d.liveness.MarkStopped("n2"); w.Node("n2").Status.State != swarm.NodeStateDown {
		t.Errorf("after the last session: %+v", w.Node("n2").Status)
	}
	describe(false)
	eventually.True(t, "n2 to be ready again", func() bool {
		d.liveness.Heartbeat("n2")
		return w.Node("n2").Status.State == swarm.NodeStateReady
	})
}

func TestSessionEndsWhenReplacedOrRemoved(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	a := connect(t, d, "n1")
	<-a.messages
	b := connect(t, d, "n1")
	if err := <-a.ended; !errors.Is(err, errReplaced) {
		t.Errorf("replaced session: %v", err)
	}
	<-b.messages
	w.Change(func(tx *store.Tx) { tx.Remove(tx.Node("n1")) })
	if err := <-b.ended; !errors.Is(err, certs.ErrBlocked) {
		t.Errorf("removed node's session: %v", err)
	}
}

// The first node of a new swarm, or one that joined through another manager, may connect before it
// is in the store.
func TestAdmitWaitsForNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		d := w.start(Config{})
		done := make(chan error, 1)
		go func() { done <- d.admit(t.Context(), "n9") }()
		select {
		case err := <-done:
			t.Fatalf("returned before the node was in the store: %v", err)
		case <-time.After(50 * time.Millisecond):
		}
		w.Change(func(tx *store.Tx) { tx.Create(&store.Node{Node: swarm.Node{ID: "n9"}}) })
		if err := <-done; err != nil {
			t.Error(err)
		}
		w.Change(func(tx *store.Tx) {
			c := *tx.Cluster()
			c.BlockedNodes = map[string]time.Time{"n9": time.Now().Add(time.Hour)}
			tx.Update(&c)
			tx.Remove(tx.Node("n9"))
		})
		if err := d.admit(t.Context(), "n9"); !errors.Is(err, certs.ErrBlocked) {
			t.Errorf("removed node: %v", err)
		}
	})
}

// When the store is restored from a snapshot, it closes all watches.
func TestSessionAfterRestore(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	a := connect(t, d, "n1")
	<-a.messages
	other := newTestCluster(t)
	other.Add(dispatchertest.Task("w9", "web", "n1", 19, swarm.TaskStateRunning))
	pr, pw := io.Pipe()
	go func() { pw.CloseWithError(other.Store.Snapshot()(pw)) }()
	if err := w.Store.Restore(pr); err != nil {
		t.Fatal(err)
	}
	m := a.until("the restored task", func(m *protocol.Message) bool { return m.Tasks != nil })
	if len(m.Tasks.Set) != 1 || stateIn(m, dispatchertest.UserNet, "w9") != protocol.EndpointServing {
		t.Errorf("after restore: %+v", m)
	}
}

// blockedWriter is the connection to a node that reads nothing. Writes fail when the server sets a
// deadline.
type blockedWriter struct {
	http.ResponseWriter
	writing chan struct{}
	givenUp chan struct{}
}

func (s *blockedWriter) Write([]byte) (int, error) {
	close(s.writing)
	<-s.givenUp
	return 0, os.ErrDeadlineExceeded
}

func (s *blockedWriter) SetWriteDeadline(time.Time) error {
	close(s.givenUp)
	return nil
}

// A replaced session must end at once, or a node could fill the manager's memory with the first messages of many sessions.
func TestReplacedSessionEndsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestCluster(t).start(Config{})
		open := func() (w *blockedWriter, ended chan struct{}) {
			w, ended = &blockedWriter{httptest.NewRecorder(), make(chan struct{}), make(chan struct{})}, make(chan struct{})
			body, _ := json.Marshal(protocol.SessionRequest{Description: current(swarm.NodeDescription{})})
			r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", bytes.NewReader(body))
			go func() {
				defer close(ended)
				d.handleSession(w, r.WithContext(rpc.WithPeer(r.Context(), certs.Identity{NodeID: "n1", Role: certs.RoleWorker})))
			}()
			<-w.writing
			return w, ended
		}
		_, first := open()
		start := time.Now()
		_, second := open()
		if <-first; time.Since(start) > time.Second {
			t.Errorf("the replaced session ended after %s", time.Since(start))
		}
		<-second
	})
}

// A node disconnects from a manager that is silent for three periods, so the next message of any kind must announce a longer period.
func TestPeriodFollowsTheSizeOfTheCluster(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{Config: liveness.Config{Heartbeat: time.Hour, Lease: 3 * time.Hour}})
	a := connect(t, d, "n1")
	<-a.messages
	for _, step := range []struct {
		change func(*store.Tx, string)
		nodes  int
		factor time.Duration
	}{
		{func(tx *store.Tx, id string) { tx.Create(&store.Node{Node: swarm.Node{ID: id}}) }, 1500, 2},
		{func(tx *store.Tx, id string) { tx.Remove(tx.Node(id)) }, 10, 1},
	} {
		storetest.Do(t, w.Store, w.Proposer, func(tx *store.Tx) {
			for i := range step.nodes {
				step.change(tx, fmt.Sprint("more", i))
			}
		})
		m := a.until("the other nodes", func(m *protocol.Message) bool { return len(m.Nodes)+len(m.NodesGone) >= step.nodes })
		if m.Heartbeat != step.factor*time.Hour {
			t.Errorf("period %v, want %d times the configured one", m.Heartbeat, step.factor)
		}
	}
}

func TestSessionsEndWhenTheManagerIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestCluster(t).start(Config{Config: liveness.Config{Lease: 3 * time.Second, Leader: func() (string, string, bool) { return "", "", false }}})
		a, b := connect(t, d, "n1"), connect(t, d, "n2")
		d.Disconnect(1)
		synctest.Wait()
		if open := d.Nodes(); len(open) != 1 {
			t.Errorf("%v have sessions, want one node", open)
		}
		time.Sleep(time.Minute)
		if len(d.Nodes()) > 0 || !errors.Is(<-a.ended, errCutOff) || !errors.Is(<-b.ended, errCutOff) {
			t.Errorf("not all sessions ended with %q", errCutOff)
		}
	})
}
