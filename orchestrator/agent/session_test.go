package agent_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// A node acknowledges heartbeats, so that it rarely has to send unsolicited messages.
func TestAcknowledgeHeartbeats(t *testing.T) {
	r := newRig(t)
	r.cfg.AckPeriod = time.Hour
	r.start()
	for range 3 {
		before := len(r.managers.Acks())
		r.send(protocol.Message{Heartbeat: time.Hour})
		r.waitFor("the heartbeat is acknowledged", func() bool { return len(r.managers.Acks()) > before })
	}
}

func TestManagerFailover(t *testing.T) {
	m1, m2 := swarm.Peer{NodeID: "m1", Addr: "m1:2377"}, swarm.Peer{NodeID: "m2", Addr: "m2:2377"}
	r := newRig(t, m1)
	saved := make(chan []swarm.Peer, 10)
	r.cfg.SaveManagers = func(p []swarm.Peer) { saved <- p }
	r.start()
	m := full(task("t1", "assigned", "running"), task("t2", "assigned", "running"))
	m.Managers = []swarm.Peer{m1, m2}
	r.send(m)
	r.waitForState("t1", swarm.TaskStateRunning)
	r.waitForState("t2", swarm.TaskStateRunning)
	if got := <-saved; !slices.Equal(got, m.Managers) {
		t.Errorf("saved %v", got)
	}
	r.managers.SetDown("m1:2377", true)
	r.managers.SetDown("m2:2377", true)
	r.engine.Exit("t1", agent.Exit{Code: 1})
	r.waitFor("the container has ended", func() bool { return r.engine.State("t1") == agent.ContainerExited })
	if r.engine.State("t2") != agent.ContainerRunning {
		t.Error("a task stopped because no manager is available")
	}
	r.managers.SetDown("m2:2377", false)
	r.waitForState("t1", swarm.TaskStateFailed)
	r.waitFor("m2 has the session", func() bool { return r.managers.Session() == "m2:2377" })
}

// lostManager is a client for which one address never answers. ended gets the reason why the agent gave up.
type lostManager struct {
	agent.Client
	addr   string
	dialed chan struct{}
	ended  chan error
}

func (l lostManager) Open(ctx context.Context, addr, path string, in any) (agent.Stream, error) {
	if addr != l.addr {
		return l.Client.Open(ctx, addr, path, in)
	}
	close(l.dialed)
	<-ctx.Done()
	l.ended <- context.Cause(ctx)
	return nil, ctx.Err()
}

func TestRestoredManagerEndsTheWaitForALostOne(t *testing.T) {
	r := newRig(t)
	lost := lostManager{Client: r.managers, addr: "m1:2377", dialed: make(chan struct{}), ended: make(chan error, 1)}
	r.cfg.Client = lost
	r.start()
	<-lost.dialed
	r.agent.AddManager(swarm.Peer{NodeID: "restored", Addr: "restored:2377"})
	if err := <-lost.ended; err.Error() != "session restarted" {
		t.Errorf("the attempt ended with %q", err)
	}
	r.waitFor("the restored manager has the session", func() bool { return r.managers.Session() == "restored:2377" })
}

// A node that was removed from the swarm must stop its tasks, and must not adopt them after a
// restart.
func TestRemovedNodeStopsTasks(t *testing.T) {
	r := newRig(t)
	ended := make(chan error, 1)
	go func() { ended <- agent.New(r.cfg).Run(t.Context()) }()
	r.send(full(task("t1", "assigned", "running")))
	r.waitForState("t1", swarm.TaskStateRunning)
	r.managers.Refuse(certs.ErrBlocked)
	select {
	case err := <-ended:
		if !errors.Is(err, agent.ErrRemoved) {
			t.Errorf("Run: %v", err)
		}
	case <-time.After(time.Minute):
		t.Fatal("the agent does not stop")
	}
	if s := r.engine.State("t1"); s != agent.ContainerNone {
		t.Errorf("the task's container is %v", s)
	}
	r.managers.Refuse(nil)
	r.start() // loads the saved assignments, then connects to a manager
	r.waitFor("a new session", func() bool { return strings.Count(strings.Join(r.log.All(), ","), "session m1:2377") >= 2 })
	if s := r.engine.State("t1"); s != agent.ContainerNone {
		t.Errorf("after a restart the task's container is %v", s)
	}
}

func TestPreferOwnManager(t *testing.T) {
	r := newRig(t, swarm.Peer{NodeID: "m1", Addr: "m1:1"}, swarm.Peer{NodeID: self, Addr: "own:1"}, swarm.Peer{NodeID: "m2", Addr: "m2:1"})
	r.start()
	r.waitFor("a session with its own", func() bool { return r.managers.Session() == "own:1" })
	r.managers.SetDown("own:1", true)
	r.waitFor("a session with another", func() bool { return strings.HasPrefix(r.managers.Session(), "m") })
}

func TestSessionTimeout(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(protocol.Message{Heartbeat: 10 * time.Millisecond})
	r.waitFor("a second session", func() bool {
		return strings.Count(strings.Join(r.log.All(), ","), "session m1:2377") >= 2
	})
}

// A manager whose heartbeats are always late is slow, not dead. The agent must eventually keep
// the session.
func TestTimeoutGrowsForSlowManager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.start()
		const promised, late, often = 10 * time.Millisecond, 50 * time.Millisecond, 20
		r.waitFor("a session survives many late heartbeats", func() bool {
			before := len(r.log.All())
			for range often {
				if !r.managers.Send(protocol.Message{Heartbeat: promised}) {
					return false
				}
				time.Sleep(late)
			}
			return len(r.log.All()) == before // a new session would be logged
		})
	})
}

func TestReopenUnknownSession(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full())
	r.managers.Refuse(errdefs.ErrNotFound)
	r.waitFor("a second session", func() bool {
		return strings.Count(strings.Join(r.log.All(), ","), "session m1:2377") >= 2
	})
	r.managers.Refuse(nil)
	r.send(full(task("t1", "assigned", "running")))
	r.waitForState("t1", swarm.TaskStateRunning)
}

func TestRejectStaleAssignments(t *testing.T) {
	r := newRig(t)
	r.cfg.StaleTimeout = time.Hour
	at := func(index uint64, m protocol.Message) protocol.Message {
		m.Tasks.Index = index
		return m
	}
	r.start()
	r.send(at(10, full(task("t1", "assigned", "running"))))
	r.waitForState("t1", swarm.TaskStateRunning)
	sessions := func() int { return strings.Count(strings.Join(r.log.All(), ","), "session ") }
	for restarted := range 2 { // the second time with the index from the file
		before := sessions()
		r.send(at(9, full()))
		r.waitFor("another session", func() bool { return sessions() > before })
		if r.engine.State("t1") != agent.ContainerRunning {
			t.Fatal("a lagging manager stopped a task")
		}
		if restarted == 0 {
			r.stopAgent()
			r.start()
		}
	}
	r.stopAgent()
	r.cfg.StaleTimeout = time.Nanosecond // eventually accepted, as if the cluster was restored from a backup
	r.start()
	r.waitFor("the older state is accepted", func() bool {
		r.managers.Send(at(9, full()))
		return r.engine.State("t1") == agent.ContainerNone
	})
}

func TestRejectStaleNetworks(t *testing.T) {
	r := newRig(t)
	r.cfg.StaleTimeout = time.Hour
	r.start()
	first, stale := full(), full()
	first.Tasks.Index, stale.Tasks.Index = 10, 15
	r.send(first)
	r.send(protocol.Message{Networks: []protocol.NetworkChange{{Network: protocol.Network{ID: "n1", Revision: 20}}}})
	r.send(stale)
	r.waitFor("another session", func() bool { return strings.Count(strings.Join(r.log.All(), ","), "session ") > 1 })
}

func TestResendMissedStatus(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full(task("t1", "assigned", "running")))
	r.waitForState("t1", swarm.TaskStateRunning)
	n := len(r.managers.Statuses("t1"))
	r.send(full(task("t1", "accepted", "running"))) // from a manager with an older status
	r.waitFor("the status is sent again", func() bool { return len(r.managers.Statuses("t1")) > n })
	if s := r.managers.Status("t1"); s.State != swarm.TaskStateRunning {
		t.Errorf("%+v", s)
	}
}

func TestNewSessionNamesKnownNodes(t *testing.T) {
	r := newRig(t, swarm.Peer{NodeID: "m1", Addr: "m1:2377"}, swarm.Peer{NodeID: "m2", Addr: "m2:2377"})
	r.start()
	m := full(task("t1", "assigned", "running"))
	m.Nodes, m.NodesDigest = []protocol.Node{{ID: "a"}}, "digest"
	r.send(m)
	r.waitForState("t1", swarm.TaskStateRunning)
	r.managers.SetDown(r.managers.Session(), true)
	r.waitFor("a session with the digest", func() bool { return r.managers.Request().NodesDigest == "digest" })
}

// A manager that has just started has stale state, which may list an outdated address for the manager itself.
func TestStaleManagerDoesNotReplaceTheList(t *testing.T) {
	r := newRig(t)
	r.cfg.StaleTimeout = time.Hour
	r.start()
	current, stale := full(task("t1", "assigned", "running")), full()
	current.Tasks.Index, stale.Tasks.Index = 10, 9
	stale.Managers = []swarm.Peer{{NodeID: self, Addr: "former:2377"}}
	r.send(current)
	r.waitForState("t1", swarm.TaskStateRunning)
	r.send(stale)
	r.waitFor("another session", func() bool { return strings.Count(strings.Join(r.log.All(), ","), "session ") > 1 })
	if calls := strings.Join(r.log.All(), ","); strings.Contains(calls, "former") {
		t.Errorf("the node called the former address: %s", calls)
	}
}

// In a large cluster the managers use a longer heartbeat period. More frequent acknowledgements would only add load.
func TestAcknowledgementsFollowThePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.cfg.AckPeriod = 0
		r.start()
		r.send(protocol.Message{Heartbeat: 4 * time.Second})
		synctest.Wait()
		before := len(r.managers.Acks())
		time.Sleep(4 * time.Second)
		early := len(r.managers.Acks()) - before
		time.Sleep(2*time.Second + time.Millisecond)
		if all := len(r.managers.Acks()) - before; early != 0 || all != 1 {
			t.Errorf("%d acknowledgements within the period and %d within half of the lease, want 0 and 1", early, all)
		}
	})
}
