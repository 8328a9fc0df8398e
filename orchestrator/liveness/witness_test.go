package liveness

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// withWitness gives n2 an address, a witness and a running task, which it returns.
func (w *testCluster) withWitness() *store.Task {
	task := &store.Task{}
	task.ID, task.ServiceID, task.NodeID = "web", "service", "n2"
	task.Status = swarm.TaskStatus{State: swarm.TaskStateRunning, ContainerStatus: &swarm.ContainerStatus{ContainerID: "c", PID: 7}}
	w.change(func(tx *store.Tx) {
		n := *tx.Node("n2")
		n.DataAddr, n.Description.Engine.Plugins = netip.MustParseAddr("192.0.2.2"), []swarm.PluginDescription{store.Plugin(capability.Witness)}
		tx.Update(&n)
		tx.Create(task)
	})
	return task
}

func (w *testCluster) testify(m *Monitor, node string, failed ...string) (protocol.WitnessReply, error) {
	return m.handleWitness(rpc.WithPeer(w.t.Context(), certs.Identity{NodeID: node}), protocol.WitnessReport{Failed: failed})
}

// testifyFor sends the reports of n2 for some time.
func (w *testCluster) testifyFor(m *Monitor, span time.Duration, failed ...string) {
	w.t.Helper()
	for range span / protocol.WitnessPeriod {
		time.Sleep(protocol.WitnessPeriod)
		want := protocol.WitnessedTask{ID: "web", Container: "c", PID: 7}
		if reply, err := w.testify(m, "n2", failed...); err != nil || len(reply.Tasks) != 1 || reply.Tasks[0] != want {
			w.t.Fatalf("got %+v and %v, want %+v", reply, err, want)
		}
	}
	time.Sleep(time.Second)
	synctest.Wait()
}

func (w *testCluster) expectN2(when string, state swarm.NodeState, runsTasks bool) {
	w.t.Helper()
	if n := w.node("n2"); n.Status.State != state || n.LacksOnlyDaemon() != runsTasks {
		w.t.Errorf("%s: n2 is %s and lacks only meshd: %v; want %s and %v", when, n.Status.State, n.LacksOnlyDaemon(), state, runsTasks)
	}
}

// A router answers the probes for a dead machine, and drops those for one that is alive.
func TestOnlyTheWitnessProvesLife(t *testing.T) {
	for _, probed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t)
			task := w.withWitness()
			m := w.start(Config{HostResponds: func(context.Context, netip.Addr) bool { return probed }})
			w.testifyFor(m, DaemonGrace)
			w.expectN2("during the grace period", swarm.NodeStateReady, false)
			w.testifyFor(m, time.Minute, task.ID)
			w.expectN2("with reports", swarm.NodeStateDown, true)
			if !m.Failed(task) {
				t.Error("the reported task has not failed")
			}
			time.Sleep(witnessGrace)
			w.expectN2("after a pause", swarm.NodeStateDown, true)
			time.Sleep(5 * time.Second)
			w.expectN2("without reports", swarm.NodeStateDown, false)
			w.testifyFor(m, time.Second)
			w.expectN2("with reports again", swarm.NodeStateDown, true)
			if m.Failed(task) {
				t.Error("the recovered task has failed")
			}
		})
	}
}

func TestResponseAloneKeepsNoTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.withWitness()
		w.start(Config{HostResponds: func(context.Context, netip.Addr) bool { return true }})
		time.Sleep(DaemonGrace + 5*time.Second)
		w.expectN2("after the grace period", swarm.NodeStateDown, false)
	})
}

func TestDaemonWithoutSessionProvesLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.withWitness()
		end := time.Now().Add(time.Minute)
		w.start(Config{
			HostResponds:   func(context.Context, netip.Addr) bool { return true },
			DaemonResponds: func(_ context.Context, n *store.Node) bool { return n.ID == "n2" && time.Now().Before(end) },
		})
		time.Sleep(time.Minute)
		w.expectN2("while meshd responds", swarm.NodeStateDown, true)
		time.Sleep(witnessGrace + 5*time.Second)
		w.expectN2("afterwards", swarm.NodeStateDown, false)
	})
}

// relayTo is a Caller that reaches a leader.
type relayTo struct{ leader *Monitor }

func (r relayTo) Call(ctx context.Context, _, _ string, in, _ any) error {
	_, err := r.leader.handleRelay(ctx, in.(relayRequest))
	return err
}

func TestNewLeaderAwaitsRelayedReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		task := w.withWitness()
		w.change(func(tx *store.Tx) {
			n := *tx.Node("n2")
			n.Status.State, n.Responds = swarm.NodeStateDown, true
			tx.Update(&n)
		})
		leader := w.start(Config{})
		follower := w.start(Config{Caller: relayTo{leader}, Leader: func() (string, string, bool) { return "n1", "n1:2377", false }})
		time.Sleep(witnessGrace)
		w.expectN2("before the first report", swarm.NodeStateDown, true)
		w.testifyFor(follower, time.Minute, task.ID)
		w.expectN2("with relayed reports", swarm.NodeStateDown, true)
		if !leader.Failed(task) {
			t.Error("the leader does not know that the task has failed")
		}
		if _, err := w.testify(follower, "n3", task.ID); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("a node without the feature got %v, want its witness dismissed", err)
		}
	})
}
