package dispatcher

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/test/eventually"
)

func (w *testCluster) node(id string) *store.Node {
	var out *store.Node
	w.store.View(func(v *store.View) { out = v.Node(id) })
	return out
}

func TestLeaseCheck(t *testing.T) {
	now := time.Unix(1000, 0)
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	for _, c := range []struct {
		name        string
		state       swarm.NodeState
		beat, since time.Time
		want        swarm.NodeState
	}{
		{"first heartbeat", swarm.NodeStateUnknown, now, now, swarm.NodeStateReady},
		{"heartbeat of a node that was down", swarm.NodeStateDown, ago(time.Second), ago(time.Second), swarm.NodeStateReady},
		{"lease expired", swarm.NodeStateReady, ago(4 * time.Second), ago(4 * time.Second), swarm.NodeStateDown},
		{"old heartbeat, new lease", swarm.NodeStateReady, ago(4 * time.Second), ago(time.Second), swarm.NodeStateReady},
		{"new lease of a node that is down", swarm.NodeStateDown, time.Time{}, now, swarm.NodeStateDown},
		{"no heartbeat ever", swarm.NodeStateUnknown, time.Time{}, ago(4 * time.Second), swarm.NodeStateDown},
	} {
		check := leaseCheck{now: now, lease: 3 * time.Second, leader: "x",
			lastHeartbeat: func(string, time.Time) (time.Time, time.Time) { return c.beat, c.since }}
		n := &store.Node{Node: swarm.Node{ID: "n"}}
		n.Status.State = c.state
		next := check.update(n)
		if got := c.state; next == nil && got != c.want || next != nil && next.Status.State != c.want {
			t.Errorf("%s: %+v", c.name, next)
		}
		if next != nil && next.Status.State == swarm.NodeStateDown && next.Status.Message != "heartbeat failure" {
			t.Errorf("%s: message %q", c.name, next.Status.Message)
		}
	}
}

func TestLeaseCheckOfStoppingNodes(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, c := range []struct {
		name        string
		state       swarm.NodeState
		silence     time.Duration
		wantState   swarm.NodeState
		wantMessage string
	}{
		{"shutting down", swarm.NodeStateReady, 0, swarm.NodeStateDisconnected, stoppingMessage},
		{"lease expired", swarm.NodeStateDisconnected, 4 * time.Second, swarm.NodeStateDown, stoppedMessage},
		{"late heartbeat", swarm.NodeStateDown, 0, swarm.NodeStateDown, ""},
	} {
		check := leaseCheck{now: now, lease: 3 * time.Second, leader: "x",
			lastHeartbeat: func(string, time.Time) (time.Time, time.Time) { return now.Add(-c.silence), now.Add(-c.silence) }}
		n := &store.Node{Node: swarm.Node{ID: "n"}, Stopping: true}
		n.Status.State = c.state
		next := check.update(n)
		if next == nil {
			next = n
		}
		if next.Status.State != c.wantState || next.Status.Message != c.wantMessage {
			t.Errorf("%s: %+v", c.name, next.Status)
		}
	}
}

func TestLeaseCheckOfManagers(t *testing.T) {
	now := time.Unix(1000, 0)
	lastHeartbeat := func(id string, _ time.Time) (time.Time, time.Time) {
		if id == "gone" {
			return time.Time{}, now.Add(-time.Minute)
		}
		return now, now
	}
	check := leaseCheck{now: now, lease: time.Second, lastHeartbeat: lastHeartbeat, leader: "l", addr: "l:1", members: map[string]string{"l": "l:0", "f": "f:1", "gone": "g:1"}}
	for id, want := range map[string]*swarm.ManagerStatus{
		"l":    {Leader: true, Reachability: swarm.ReachabilityReachable, Addr: "l:1"},
		"f":    {Reachability: swarm.ReachabilityReachable, Addr: "f:1"},
		"gone": {Reachability: swarm.ReachabilityUnreachable, Addr: "g:1"},
		"w":    nil,
	} {
		n := &store.Node{Node: swarm.Node{ID: id, ManagerStatus: &swarm.ManagerStatus{Leader: true}}}
		got := check.update(n)
		if got == nil || !sameManager(got.ManagerStatus, want) {
			t.Errorf("%s: %+v", id, got)
		}
		if again := check.update(got); again != nil {
			t.Errorf("%s changes again: %+v", id, again)
		}
	}
}

func TestIdleLeaderChecksLeasesRarelyButOnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		var checks atomic.Int32
		d := New(Config{Store: w.store, Proposer: w.proposer, Leader: func() (string, string, bool) { return "n1", "n1:2377", true }, Members: func() map[string]string {
			checks.Add(1)
			return nil
		}})
		go d.Run(t.Context())
		beat := func(pause time.Duration, nodes ...string) {
			time.Sleep(pause)
			for _, node := range nodes {
				d.recordHeartbeat(node)
			}
		}
		beat(10*time.Millisecond, "n1", "n2", "n3")
		beat(time.Second, "n1", "n2", "n3")
		checks.Store(0)
		for range 10 {
			beat(time.Second, "n1", "n2", "n3")
		}
		if got := checks.Load(); got != 10 {
			t.Errorf("%d checks in ten seconds", got)
		}
		for range 3 {
			beat(time.Second, "n1", "n2")
		}
		time.Sleep(d.cfg.Relay)
		if got := w.node("n3").Status.State; got != swarm.NodeStateDown {
			t.Errorf("the silent node is %s after its lease", got)
		}
	})
}

func TestHeartbeatPeriodOfTheSwarm(t *testing.T) {
	for _, tc := range []struct {
		period time.Duration
		set    bool
		want   time.Duration
	}{
		{5 * time.Second, false, 3 * time.Second},
		{5 * time.Second, true, 15 * time.Second},
		{30 * time.Second, false, 90 * time.Second}, // stored by an earlier version
		{time.Millisecond, true, 1500 * time.Millisecond},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t)
			d := New(Config{Store: w.store, Proposer: w.proposer, Leader: func() (string, string, bool) { return "n1", "n1:2377", true }})
			go d.Run(t.Context())
			w.change(func(tx *store.Tx) {
				c := &store.Cluster{HeartbeatSet: tc.set}
				c.Spec.Dispatcher.HeartbeatPeriod = tc.period
				if old := tx.Cluster(); old != nil {
					c.Meta = old.Meta
					tx.Update(c)
				} else {
					tx.Create(c)
				}
			})
			time.Sleep(time.Second)
			d.recordHeartbeat("n3")
			time.Sleep(tc.want - 10*time.Millisecond)
			before := w.node("n3").Status.State
			time.Sleep(2 * d.cfg.Relay)
			if after := w.node("n3").Status.State; before != swarm.NodeStateReady || after != swarm.NodeStateDown {
				t.Errorf("%+v: the node is %s just before that time, and %s after it", tc, before, after)
			}
		})
	}
}

// TestLeases runs the dispatcher of a leader in virtual time.
func TestLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		ctx, cancel := context.WithCancel(t.Context())
		d := New(Config{Store: w.store, Proposer: w.proposer, Leader: func() (string, string, bool) { return "n1", "n1:2377", true }})
		done := make(chan error, 1)
		go func() { done <- d.Run(ctx) }()
		for range 10 { // n3 sends no heartbeats
			time.Sleep(time.Second)
			d.recordHeartbeat("n1")
			d.recordHeartbeat("n2")
		}
		synctest.Wait()
		if w.node("n1").Status.State != swarm.NodeStateReady || w.node("n3").Status.State != swarm.NodeStateDown {
			t.Errorf("n1 %+v, n3 %+v", w.node("n1").Status, w.node("n3").Status)
		}
		if m := w.node("n1").ManagerStatus; m == nil || !m.Leader || m.Addr != "n1:2377" {
			t.Errorf("manager status of the leader: %+v", m)
		}
		d.recordHeartbeat("n3")
		time.Sleep(d.cfg.Coalesce)
		synctest.Wait()
		if got := w.node("n3").Status; got.State != swarm.NodeStateReady || got.Message != "" {
			t.Errorf("n3 after a heartbeat: %+v", got)
		}
		// Another manager marks n2 as down. An earlier heartbeat that arrives late does not change
		// that.
		w.change(func(tx *store.Tx) {
			n := *tx.Node("n2")
			n.Status.State = swarm.NodeStateDown
			tx.Update(&n)
		})
		synctest.Wait()
		d.recordHeartbeat("n2")
		time.Sleep(300 * time.Millisecond)
		if got := w.node("n2").Status.State; got != swarm.NodeStateDown {
			t.Errorf("n2 is %s after it was marked as down", got)
		}
		time.Sleep(time.Second)
		d.recordHeartbeat("n2")
		time.Sleep(d.cfg.Coalesce)
		synctest.Wait()
		if got := w.node("n2").Status.State; got != swarm.NodeStateReady {
			t.Errorf("n2 is %s after a new heartbeat", got)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// pipeCaller passes the calls of one dispatcher to another, encoded as JSON.
type pipeCaller struct {
	mu   sync.Mutex
	to   *Dispatcher
	fail error
}

func (w *pipeCaller) Call(ctx context.Context, _, path string, in, out any) error {
	w.mu.Lock()
	to, fail := w.to, w.fail
	w.mu.Unlock()
	if fail != nil {
		return fail
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	switch path {
	case pathRelay:
		reply := httptest.NewRecorder()
		to.handleRelay(reply, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
		if reply.Code != http.StatusOK {
			return errors.New(reply.Body.String())
		}
		return json.Unmarshal(reply.Body.Bytes(), out)
	case pathRelayDrained:
		reply, err := to.waitDrained(ctx, in.(protocol.DrainedRequest).TaskID)
		*out.(*protocol.DrainedReply) = reply
		return err
	}
	return errors.New("no such path")
}

// follower is Config.Leader of a manager that does not lead.
func follower() (string, string, bool) { return "n1", "n1:2377", false }

func TestDrainWaitsForRelayedAcks(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("w1", "web", "n1", 11, swarm.TaskStateRunning))
	w.add(task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	leader := w.start(Config{DrainTimeout: time.Minute})
	f := w.start(Config{Leader: follower, Caller: &pipeCaller{to: leader}, Relay: 20 * time.Millisecond, DrainTimeout: time.Minute})

	w.set("w1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	withdrawn := w.index()
	eventually.True(t, "the leader to see the drain", func() bool { i, ok := leader.cache.withdrawnIndex("w1"); return ok && i == withdrawn })
	type answer struct {
		reply protocol.DrainedReply
		err   error
	}
	answered := make(chan answer, 1)
	go func() {
		reply, err := f.askDrained(context.Background(), protocol.DrainedRequest{TaskID: "w1"})
		answered <- answer{reply, err}
	}()
	ack := func(d *Dispatcher, node string, revision uint64) {
		d.recordHeartbeat(node)
		d.ledger.recordAck(node, map[string]uint64{meshNet: revision, userNet: revision})
		d.wakeHeartbeats()
	}
	ack(leader, "n1", withdrawn)
	ack(f, "n3", withdrawn)
	ack(f, "n2", withdrawn-1)
	eventually.True(t, "acknowledgements of all nodes except n2", func() bool {
		late := leader.lateForTask("w1")
		return len(late) == 1 && late[0] == "n2"
	})
	select {
	case a := <-answered:
		t.Fatalf("drained before n2 acknowledged: %+v", a)
	default:
	}
	ack(f, "n2", withdrawn)
	if a := <-answered; a.err != nil || len(a.reply.Late) != 0 {
		t.Errorf("reply: %+v", a)
	}
}

// Followers send a new leader the acknowledgements of all nodes that have a session with them.
func TestNewLeaderGetsAcks(t *testing.T) {
	w := newTestCluster(t)
	first, second := w.start(Config{}), w.start(Config{})
	caller := &pipeCaller{to: first}
	f := w.start(Config{Leader: follower, Caller: caller, Relay: 20 * time.Millisecond})
	connect(t, f, "n2")
	f.recordHeartbeat("n2")
	for _, node := range []string{"n2", "n3"} {
		f.ledger.recordAck(node, map[string]uint64{userNet: 7})
	}
	eventually.True(t, "the acknowledgements at the first leader", func() bool {
		return first.ledger.acked("n2", userNet) == 7 && first.ledger.acked("n3", userNet) == 7
	})
	caller.mu.Lock()
	caller.to = second
	caller.mu.Unlock()
	f.recordHeartbeat("n2") // relayed without new acknowledgements
	eventually.True(t, "the acknowledgements at the second leader", func() bool { return second.ledger.acked("n2", userNet) == 7 })
	if held := second.ledger.acked("n3", userNet); held != 0 {
		t.Errorf("the follower relayed revision %d for n3, which has no session with it", held)
	}
}

func TestDrainReturnsLateNodes(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("d1", "db", "n1", 11, swarm.TaskStateRunning))
	w.add(task("d2", "db", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{DrainTimeout: 100 * time.Millisecond})
	w.set("d1", swarm.TaskStateRunning, swarm.TaskStateShutdown)
	eventually.True(t, "the drain to start", func() bool { _, ok := d.cache.withdrawnIndex("d1"); return ok })
	d.ledger.recordAck("n1", map[string]uint64{userNet: w.index()})
	reply, err := d.waitDrained(context.Background(), "d1")
	if err != nil || len(reply.Late) != 1 || reply.Late[0] != "n2" {
		t.Errorf("got %+v, %v", reply, err)
	}
	reply, err = d.waitDrained(context.Background(), "no such task")
	if err != nil || len(reply.Late) != 0 {
		t.Errorf("unknown task: %+v, %v", reply, err)
	}
}

func TestReportsAreBatched(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("w1", "web", "n1", 11, swarm.TaskStateAssigned))
	w.add(task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	before := w.index()
	var wg sync.WaitGroup
	send := func(node, id string, states ...swarm.TaskState) {
		wg.Go(func() {
			r := report{node: node}
			for _, s := range states {
				r.updates = append(r.updates, protocol.StatusUpdate{TaskID: id, Status: swarm.TaskStatus{State: s}})
			}
			if err := d.submit(context.Background(), r); err != nil {
				t.Error(err)
			}
		})
	}
	send("n1", "w1", "accepted", "preparing", "ready")
	send("n2", "w2", "starting") // an earlier state
	send("n3", "w2", "failed")   // a task of another node
	send("n1", "gone", "failed") // an unknown task
	for range 20 {
		send("n1", "w1", "running")
	}
	wg.Wait()
	w.store.View(func(v *store.View) {
		if got := v.Task("w1").Status; got.State != swarm.TaskStateRunning || got.Timestamp.IsZero() {
			t.Errorf("w1: %+v", got)
		}
		if got := v.Task("w2").Status.State; got != swarm.TaskStateRunning {
			t.Errorf("w2: %s", got)
		}
	})
	if n := w.index() - before; n > 8 { // of 25 requests
		t.Errorf("%d commits for 25 requests", n)
	}
	err := d.checkReport("n3", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: "w1"}}})
	if !errdefs.IsPermissionDenied(err) {
		t.Errorf("task of another node: %v", err)
	}
}
