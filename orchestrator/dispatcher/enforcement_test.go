package dispatcher

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/liveness"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// policyAcksOf is an rpc.Caller that reaches one manager.
type policyAcksOf struct{ *Dispatcher }

func (d policyAcksOf) Call(ctx context.Context, _, _ string, _, out any) (err error) {
	if acks, ok := out.(*policyAcks); ok {
		*acks, err = d.ownPolicyAcks(ctx)
	}
	return err
}

// acker connects a node. The function that it returns applies all messages and acknowledges them.
func acker(t *testing.T, d *Dispatcher, node string) func(policyError string) {
	a, r := connect(t, d, node), newReplica()
	return func(policyError string) {
		for {
			select {
			case m := <-a.messages:
				r.apply(t, m)
			case <-time.After(50 * time.Millisecond):
				ack := r.ack()
				ack.PolicyError = policyError
				d.recordAck(node, ack)
				return
			}
		}
	}
}

// db runs on n1, which is connected to the leader. web runs on n2, whose manager is asked, and on n3, which cannot filter.
func TestEnforcement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.enablePolicy("n1", "n2")
		w.Add(dispatchertest.Task("d1", "db", "n1", 11, swarm.TaskStateRunning))
		w.Add(dispatchertest.Task("w2", "web", "n2", 12, swarm.TaskStateRunning))
		w.Add(dispatchertest.Task("w3", "web", "n3", 13, swarm.TaskStateRunning))
		leader := w.start(Config{})
		follower := w.start(Config{Config: liveness.Config{
			NodeID: "n2", Caller: policyAcksOf{leader}, Leader: func() (string, string, bool) { return "n1", "n1:2377", false },
		}})
		expect := func(workload, want string) {
			t.Helper()
			e, err := follower.Enforcement(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			e.Workloads["ranges"] = e.Restricted
			if got := coverageText(e.Workloads[workload]); got != want {
				t.Errorf("%s: %q, want %q", workload, got, want)
			}
		}
		ack1, ack2 := acker(t, leader, "n1"), acker(t, follower, "n2")
		expect("db", "2 nodes, n1 silent, n2 silent")
		ack1("")
		ack2("")
		expect("web", "2 nodes")
		for _, l := range []labels{{label.AllowFrom: "web"}, nil, {label.Policy: "deny"}} {
			w.labelService("db", l)
			expect("db", "2 nodes, n1 pending, n2 pending")
			ack1("")
			expect("db", "2 nodes, n2 pending")
			ack2("")
			expect("db", "2 nodes")
		}
		w.Add(dispatchertest.Task("w4", "web", "n2", 14, swarm.TaskStateRunning))
		expect("db", "2 nodes")
		w.labelSwarm(labels{label.Restricted: "192.0.2.0/24"})
		ack2("")
		expect("ranges", "3 nodes, n1 pending, n3 unsupported")
		ack1(": map full\x1b")
		expect("db", "2 nodes, n1 failing: map full\ufffd")
		leader.recordAck("n1", protocol.Ack{Networks: map[string]uint64{dispatchertest.MeshNet: 1e9, dispatchertest.UserNet: 1e9}})
		expect("db", "2 nodes, n1 pending")
		time.Sleep(4 * time.Second)
		ack1("")
		expect("db", "2 nodes, n2 silent")
		w.Change(func(tx *store.Tx) {
			n := *tx.Node("n2")
			n.Status.State = swarm.NodeStateDown
			tx.Update(&n)
		})
		expect("db", "1 nodes")
		expect("web", "2 nodes, n2 down")
	})
}

func coverageText(c protocol.Coverage) string {
	text := fmt.Sprint(c.Nodes, " nodes")
	for _, m := range c.Missing {
		text += fmt.Sprintf(", %s %s%s", m.ID, m.Reason, m.Error)
	}
	return text
}

func TestHookCountsForItsService(t *testing.T) {
	w := newTestCluster(t)
	w.enablePolicy("n2")
	hook := dispatchertest.Task("hook", "db", "n2", 11, swarm.TaskStateRunning)
	hook.Labels = labels{label.PreStart: "1"}
	w.Add(hook)
	e, err := w.start(Config{Config: liveness.Config{NodeID: "n1"}}).Enforcement(t.Context())
	if got := coverageText(e.Workloads["db"]); err != nil || got != "1 nodes, n2 silent" {
		t.Errorf("got %q, %v", got, err)
	}
}
