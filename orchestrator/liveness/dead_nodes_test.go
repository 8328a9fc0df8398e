package liveness

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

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
		{"shutting down", swarm.NodeStateReady, 0, swarm.NodeStateDisconnected, StoppingMessage},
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
		m := w.start(Config{Members: func() map[string]string {
			checks.Add(1)
			return nil
		}})
		beat := func(pause time.Duration, nodes ...string) {
			time.Sleep(pause)
			for _, node := range nodes {
				m.Heartbeat(node)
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
		time.Sleep(m.cfg.Relay)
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
			m := w.start(Config{})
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
			m.Heartbeat("n3")
			time.Sleep(tc.want - 10*time.Millisecond)
			before := w.node("n3").Status.State
			time.Sleep(2 * m.cfg.Relay)
			if after := w.node("n3").Status.State; before != swarm.NodeStateReady || after != swarm.NodeStateDown {
				t.Errorf("%+v: the node is %s just before that time, and %s after it", tc, before, after)
			}
		})
	}
}

// TestLeases runs the monitor of a leader in virtual time.
func TestLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		m := w.start(Config{})
		for range 10 { // n3 sends no heartbeats
			time.Sleep(time.Second)
			m.Heartbeat("n1")
			m.Heartbeat("n2")
		}
		synctest.Wait()
		if w.node("n1").Status.State != swarm.NodeStateReady || w.node("n3").Status.State != swarm.NodeStateDown {
			t.Errorf("n1 %+v, n3 %+v", w.node("n1").Status, w.node("n3").Status)
		}
		if m := w.node("n1").ManagerStatus; m == nil || !m.Leader || m.Addr != "n1:2377" {
			t.Errorf("manager status of the leader: %+v", m)
		}
		m.Heartbeat("n3")
		time.Sleep(m.cfg.Coalesce)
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
		m.Heartbeat("n2")
		time.Sleep(300 * time.Millisecond)
		if got := w.node("n2").Status.State; got != swarm.NodeStateDown {
			t.Errorf("n2 is %s after it was marked as down", got)
		}
		time.Sleep(time.Second)
		m.Heartbeat("n2")
		time.Sleep(m.cfg.Coalesce)
		synctest.Wait()
		if got := w.node("n2").Status.State; got != swarm.NodeStateReady {
			t.Errorf("n2 is %s after a new heartbeat", got)
		}
	})
}
