package agent_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// A task that publishes a port must fail if a process of the node uses the port. The error
// names the process.
func TestPortInUse(t *testing.T) {
	r := newRig(t)
	r.plane.Take(8080, "nginx (process 7)")
	a := mesh(task("t1", "assigned", "running"))
	a.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, PublishMode: swarm.PortConfigPublishModeHost}}}
	b := a
	b.Task.ID = "t2"
	b.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 8080, PublishMode: swarm.PortConfigPublishModeIngress}}}
	r.start()
	m := full(a, b)
	m.Networks = network(1, "t1", "t2").Networks
	r.send(m)
	if s := r.waitForState("t1", swarm.TaskStateRejected); s.Err != "port 8080 is in use by nginx (process 7)" {
		t.Errorf("rejected: %+v", s)
	}
	r.waitForState("t2", swarm.TaskStateRunning)
}

// A task must not start if a route of the node overlaps its network.
func TestNetworkOverlapsRoute(t *testing.T) {
	r := newRig(t)
	r.plane.Route("n1", "10.7.0.0/16 dev eth7")
	r.start()
	m := full(mesh(task("t1", "assigned", "running")))
	m.Networks = network(1, "t1").Networks
	r.send(m)
	if s := r.waitForState("t1", swarm.TaskStateRejected); s.Err != "network ov overlaps 10.7.0.0/16 dev eth7" {
		t.Errorf("rejected: %+v", s)
	}
}

// Long registry errors and thousands of ports must not make a report larger than managers accept,
// or the node could not report any task.
func TestReportsFitRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		page := strings.Repeat("<", 2*protocol.MaxStatusText) // six bytes each in JSON
		var tasks []protocol.Assignment
		for i := range 200 {
			a := task(fmt.Sprint("t", i), "assigned", "running")
			r.engine.Fail("prepare "+a.Task.ID, errors.New(page))
			tasks = append(tasks, a)
		}
		for i := range 4 {
			a := task(fmt.Sprint("p", i), "assigned", "running")
			a.Endpoint = &swarm.EndpointSpec{Ports: make([]swarm.PortConfig, limits.Ports)}
			for j := range a.Endpoint.Ports {
				port := uint32(1 + i*limits.Ports + j)
				a.Endpoint.Ports[j] = swarm.PortConfig{Protocol: "udp", TargetPort: port, PublishedPort: port, PublishMode: swarm.PortConfigPublishModeHost}
			}
			tasks = append(tasks, a)
		}
		r.managers.Refuse(errors.New("no leader")) // the reports queue up
		r.start()
		r.send(full(tasks...))
		r.waitFor("all tasks have ended or run", func() bool {
			states := r.agent.TaskStates()
			return states[swarm.TaskStateRejected] == 200 && states[swarm.TaskStateRunning] == 4
		})
		r.managers.Refuse(nil)
		for _, a := range tasks {
			want := swarm.TaskStateRejected
			if a.Endpoint != nil {
				want = swarm.TaskStateRunning
			}
			if s := r.waitForState(a.Task.ID, want); want == swarm.TaskStateRejected && (s.Err == "" || len(s.Err) > protocol.MaxStatusText) {
				t.Fatalf("%s: an error of %d bytes", a.Task.ID, len(s.Err))
			}
		}
	})
}

func TestStatusHasNoPassword(t *testing.T) {
	r := newRig(t)
	r.engine.Fail("prepare t1", errors.New("data: user=ann,pass=sesame: no such device"))
	r.start()
	r.send(full(task("t1", "assigned", "running")))
	if got, want := r.waitForState("t1", swarm.TaskStateRejected).Err, "data: user=ann,pass=(hidden): no such device"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRunAndComplete(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full(task("t1", "assigned", "running")))
	s := r.waitForState("t1", swarm.TaskStateRunning)
	if s.Message != "started" || s.Err != "" || s.ContainerStatus == nil || s.ContainerStatus.ContainerID != "c-t1" || s.ContainerStatus.PID != 42 {
		t.Errorf("running: %+v", s)
	}
	r.engine.Exit("t1", agent.Exit{})
	if s := r.waitForState("t1", swarm.TaskStateComplete); s.Message != "finished" || s.Err != "" {
		t.Errorf("complete: %+v", s)
	}
	r.send(protocol.Message{Tasks: &protocol.Tasks{Remove: []string{"t1"}}})
	r.waitFor("the container is removed", func() bool { return r.engine.State("t1") == agent.ContainerNone })
	if got, want := r.engine.Events.All(), []string{"prepare t1", "start t1", "remove t1"}; !slices.Equal(got, want) {
		t.Errorf("engine did %q, want %q", got, want)
	}
	forwardOnly(t, r.managers.Statuses("t1"))
}

func TestTaskFailures(t *testing.T) {
	tests := []struct {
		name   string
		before func(*agenttest.Engine)
		after  func(*agenttest.Engine)
		want   swarm.TaskStatus
	}{
		{"exit code", nil, func(e *agenttest.Engine) { e.Exit("t1", agent.Exit{Code: 3}) },
			swarm.TaskStatus{State: "failed", Message: "started", Err: "task: non-zero exit (3)"}},
		{"out of memory", nil, func(e *agenttest.Engine) { e.Exit("t1", agent.Exit{Code: 137, Cause: "out of memory"}) },
			swarm.TaskStatus{State: "failed", Message: "started", Err: "task: non-zero exit (137): out of memory"}},
		{"unhealthy", nil, func(e *agenttest.Engine) { e.Unhealthy("t1") },
			swarm.TaskStatus{State: "failed", Message: "started", Err: "dockerexec: unhealthy container"}},
		{"never healthy", func(e *agenttest.Engine) { e.Fail("start t1", agent.ErrUnhealthy) }, nil,
			swarm.TaskStatus{State: "failed", Message: "starting", Err: "dockerexec: unhealthy container"}},
		{"no image", func(e *agenttest.Engine) { e.Fail("prepare t1", errors.New("No such image: x")) }, nil,
			swarm.TaskStatus{State: "rejected", Message: "preparing", Err: "No such image: x"}},
		{"no command", func(e *agenttest.Engine) { e.Fail("start t1", errors.New("exec: not found")) }, nil,
			swarm.TaskStatus{State: "failed", Message: "starting", Err: "starting container failed: exec: not found"}},
		{"ends at once", func(e *agenttest.Engine) { e.Fail("start t1", agent.Exit{Code: 2}.Err()) }, nil,
			swarm.TaskStatus{State: "failed", Message: "starting", Err: "task: non-zero exit (2)"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := newRig(t)
			if tt.before != nil {
				tt.before(r.engine)
			}
			r.start()
			r.send(full(task("t1", "assigned", "running")))
			if tt.after != nil {
				r.waitForState("t1", swarm.TaskStateRunning)
				tt.after(r.engine)
			}
			got := r.waitForState("t1", tt.want.State)
			if got.Message != tt.want.Message || got.Err != tt.want.Err {
				t.Errorf("got %q, %q; want %q, %q", got.Message, got.Err, tt.want.Message, tt.want.Err)
			}
		})
	}
}

func TestSparedTaskRunsOnWhileUnhealthy(t *testing.T) {
	r, spared := newRig(t), task("t1", "assigned", "running")
	spared.Spared = true
	r.start()
	r.send(full(spared))
	r.waitForState("t1", swarm.TaskStateRunning)
	reports := func(text string) {
		r.waitFor("the error is "+text, func() bool {
			all := r.managers.Statuses("t1")
			return all[len(all)-1].State == swarm.TaskStateRunning && all[len(all)-1].Err == text
		})
	}
	r.engine.Unhealthy("t1")
	reports("unhealthy, and left running")
	r.engine.Recover("t1")
	reports("")
	r.engine.Unhealthy("t1")
	reports("unhealthy, and left running")
	r.send(full(task("t1", "running", "running")))
	if got := r.waitForState("t1", swarm.TaskStateFailed).Err; got != agent.ErrUnhealthy.Error() {
		t.Errorf("got %q", got)
	}
}

func TestRetryWhileEngineUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.engine.SetDown(true)
		r.start()
		r.engine.SetDown(false)
		r.waitFor("a session", func() bool { return r.managers.Session() != "" })
		r.engine.SetDown(true)
		r.send(full(task("t1", "assigned", "running")))
		r.waitFor("two attempts to prepare the task", func() bool {
			return strings.Count(strings.Join(r.engine.Events.All(), ","), "prepare t1") >= 2
		})
		r.engine.SetDown(false)
		r.waitForState("t1", swarm.TaskStateRunning)
		forwardOnly(t, r.managers.Statuses("t1"))
	})
}

// While the registry is unavailable, the agent retries the pull, and the task's status shows
// the error. New credentials are tried at once.
func TestRetryPull(t *testing.T) {
	unavailable := fmt.Errorf("No such image: x: connection refused: %w", agent.ErrImage)
	r := newRig(t)
	r.cfg.PullBackoff = tick.Backoff{Min: time.Hour, Max: time.Hour}
	r.engine.Fail("prepare t1", unavailable)
	r.start()
	r.send(full(task("t1", "assigned", "running")))
	r.waitFor("the error is reported", func() bool {
		all := r.managers.Statuses("t1")
		return len(all) > 0 && all[len(all)-1].State == swarm.TaskStatePreparing && all[len(all)-1].Err == unavailable.Error()
	})
	r.engine.Fail("prepare t1", nil)
	known := task("t1", "assigned", "running")
	known.RegistryAuth = "sesame"
	r.send(full(known))
	if got := r.waitForState("t1", swarm.TaskStateRunning); got.Err != "" {
		t.Errorf("running, but the status still has the error %q", got.Err)
	}
}

func TestPullRetriesAreLimited(t *testing.T) {
	for err, want := range map[error]int{agent.ErrImage: 6, agent.ErrStalled: 3} {
		r := newRig(t)
		r.engine.Fail("prepare t1", err)
		r.start()
		r.send(full(task("t1", "assigned", "running")))
		r.waitForState("t1", swarm.TaskStateRejected)
		if n := strings.Count(strings.Join(r.engine.Events.All(), ","), "prepare t1"); n != want {
			t.Errorf("%d attempts to pull the image, want %d", n, want)
		}
	}
}

// If a registry does not respond at all, the pull fails after PullTimeout, whatever the number of
// attempts.
func TestPullTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.cfg.PullBackoff = tick.Backoff{Min: time.Hour, Max: time.Hour}
		r.cfg.PullTimeout = 50 * time.Millisecond
		r.engine.Fail("prepare t1", agent.ErrRegistry)
		r.start()
		r.send(full(task("t1", "assigned", "running")))
		r.waitForState("t1", swarm.TaskStateRejected)
		if n := strings.Count(strings.Join(r.engine.Events.All(), ","), "prepare t1"); n != 2 {
			t.Errorf("%d attempts to pull the image, want 2", n)
		}
	})
}

func TestStartWaitsForDesiredState(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full(task("t1", "assigned", "ready")))
	if s := r.waitForState("t1", swarm.TaskStateReady); s.Message != "prepared" {
		t.Errorf("%+v", s)
	}
	if r.engine.Events.Index("start t1") >= 0 {
		t.Error("started although only ready is desired")
	}
	r.send(change(task("t1", "ready", "running")))
	r.waitForState("t1", swarm.TaskStateRunning)
	// Desired states only move forward, so a late message changes nothing.
	r.send(change(task("t1", "running", "shutdown")))
	r.send(change(task("t1", "running", "running")))
	r.waitForState("t1", swarm.TaskStateShutdown)
}

func TestStartWaitsForDataplane(t *testing.T) {
	r := newRig(t)
	r.plane.Freeze()
	r.start()
	r.send(full(mesh(task("t1", "assigned", "running"))))
	r.waitFor("the task is being prepared", func() bool { return r.managers.Status("t1").State == swarm.TaskStatePreparing })
	if r.engine.Events.Index("prepare t1") >= 0 {
		t.Error("prepared before the agent had the network")
	}
	r.send(network(7))
	r.waitForState("t1", swarm.TaskStateStarting)
	r.send(network(8, "t1"))
	r.waitFor("the data plane has revision 8", func() bool {
		n := r.plane.View().Networks
		return len(n) == 1 && n[0].Revision == 8
	})
	if r.engine.Events.Index("start t1") >= 0 {
		t.Error("started before the kernel had the network")
	}
	r.plane.Thaw()
	r.waitForState("t1", swarm.TaskStateRunning)
	r.waitFor("the revision is acknowledged", func() bool {
		// Later acknowledgements may only say that nothing has changed.
		return slices.ContainsFunc(r.managers.Acks(), func(a protocol.Ack) bool { return a.Networks["n1"] == 8 })
	})
}

func TestDataplaneTimeout(t *testing.T) {
	r := newRig(t)
	r.cfg.ReadyTimeout = 20 * time.Millisecond
	r.plane.Freeze()
	r.start()
	r.send(full(mesh(task("t1", "assigned", "running"))))
	r.send(network(8, "t1"))
	if s := r.waitForState("t1", swarm.TaskStateFailed); !strings.Contains(s.Err, "network ov was not ready on this node") {
		t.Errorf("%+v", s)
	}
}

func TestDrainBeforeStop(t *testing.T) {
	r := newRig(t)
	r.cfg.DrainTimeout = time.Minute
	r.start()
	r.send(full(mesh(task("t1", "assigned", "running"))))
	r.send(network(1, "t1"))
	r.waitForState("t1", swarm.TaskStateRunning)
	release := r.managers.HoldDrained()
	r.send(change(mesh(task("t1", "running", "shutdown"))))
	r.waitFor("the agent asks a manager to drain the task", func() bool { return r.log.Index("drained t1") >= 0 })
	if r.engine.Events.Index("stop t1") >= 0 {
		t.Error("stopped before it was drained")
	}
	release()
	if s := r.waitForState("t1", swarm.TaskStateShutdown); s.Message != "shutdown" {
		t.Errorf("%+v", s)
	}
	if r.engine.State("t1") != agent.ContainerExited {
		t.Error("the container must stay until the task is reaped")
	}
	r.waitFor("its addresses are released", func() bool { return len(r.plane.View().Tasks) == 0 })
	r.send(protocol.Message{Tasks: &protocol.Tasks{Remove: []string{"t1"}}})
	r.waitFor("the container is removed", func() bool { return r.engine.State("t1") == agent.ContainerNone })
}

// The managers answer at once, as they do while they consider the node as down.
func TestDrainAwaitsOwnKernel(t *testing.T) {
	r := newRig(t)
	r.cfg.DrainTimeout = time.Minute
	r.start()
	r.send(full(mesh(task("t1", "assigned", "running"))))
	r.send(network(1, "t1"))
	r.waitForState("t1", swarm.TaskStateRunning)
	r.plane.Freeze()
	r.send(network(2))
	r.send(change(mesh(task("t1", "running", "shutdown"))))
	r.waitFor("the agent asks a manager to drain the task", func() bool { return r.log.Index("drained t1") >= 0 })
	r.send(change(mesh(task("t2", "assigned", "ready")))) // this takes longer than a stop
	r.waitForState("t2", swarm.TaskStateReady)
	if r.engine.Events.Index("stop t1") >= 0 {
		t.Error("stopped while this node still sends connections to the task")
	}
	r.plane.Thaw()
	r.waitForState("t1", swarm.TaskStateShutdown)
}

func TestDrainTimeout(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full(mesh(task("t1", "assigned", "running"))))
	r.send(network(1, "t1"))
	r.waitForState("t1", swarm.TaskStateRunning)
	defer r.managers.HoldDrained()()
	r.send(change(mesh(task("t1", "running", "shutdown"))))
	r.waitForState("t1", swarm.TaskStateShutdown)
}

func TestShutdownCancelsStep(t *testing.T) {
	for _, op := range []string{"prepare t1", "start t1"} {
		t.Run(op, func(t *testing.T) {
			r := newRig(t)
			defer r.engine.Hold(op)()
			r.start()
			r.send(full(task("t1", "assigned", "running")))
			r.waitFor(op, func() bool { return r.engine.Events.Index(op) >= 0 })
			r.send(change(task("t1", "running", "remove")))
			r.waitForState("t1", swarm.TaskStateShutdown)
			if s := r.engine.State("t1"); s == agent.ContainerRunning {
				t.Error("still running")
			}
		})
	}
}

func TestRemovedTaskIsAssignedAgain(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full(task("t1", "assigned", "running")))
	r.waitForState("t1", swarm.TaskStateRunning)
	r.send(full()) // from a lagging manager
	r.waitFor("the container is removed", func() bool { return r.engine.State("t1") == agent.ContainerNone })
	r.send(full(task("t1", "running", "running")))
	// The task must not run a second time. The managers must learn that it has ended.
	r.waitFor("the end is reported", func() bool { return rankOf(r.managers.Status("t1").State) > rankOf("running") })
	if n := strings.Count(strings.Join(r.engine.Events.All(), ","), "start t1"); n != 1 {
		t.Errorf("started %d times", n)
	}
}

func TestPruneNetworks(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full())
	r.send(network(3))
	r.send(protocol.Message{NetworksGone: []string{"other"}})
	r.waitFor("all networks except n1 are pruned", func() bool { return slices.Equal(r.engine.Kept(), []string{"n1"}) })
	r.send(protocol.Message{NetworksGone: []string{"n1"}})
	r.waitFor("n1 is pruned", func() bool { return len(r.engine.Kept()) == 0 })
}

// No message follows when the last task on a removed network has ended.
func TestPruneNetworkAfterLastTask(t *testing.T) {
	r := newRig(t)
	r.start()
	r.send(full(mesh(task("t1", swarm.TaskStateAssigned, swarm.TaskStateRunning))))
	r.send(network(1, "t1"))
	r.waitForState("t1", swarm.TaskStateRunning)
	r.send(protocol.Message{NetworksGone: []string{"n1"}})
	r.waitFor("the network is kept for the task", func() bool { return slices.Equal(r.engine.Kept(), []string{"n1"}) })
	r.send(protocol.Message{Tasks: &protocol.Tasks{Remove: []string{"t1"}}})
	r.waitFor("the network is pruned", func() bool { return len(r.engine.Kept()) == 0 })
}

// Managers do not report when a node-local network becomes unused.
func TestPruneLocalNetworkAfterLastTask(t *testing.T) {
	r := newRig(t)
	r.start()
	a := task("t1", swarm.TaskStateAssigned, swarm.TaskStateRunning)
	a.Local = []protocol.Network{{ID: "lan", Name: "lan", Local: &swarm.NetworkSpec{}}}
	r.send(full(a))
	r.waitForState("t1", swarm.TaskStateRunning)
	r.send(protocol.Message{NetworksGone: []string{"other"}})
	r.waitFor("the network is kept for the task", func() bool { return slices.Equal(r.engine.Kept(), []string{"lan"}) })
	a.Task.DesiredState = swarm.TaskStateShutdown
	r.send(change(a))
	r.waitFor("the network is pruned", func() bool { return len(r.engine.Kept()) == 0 })
}

func TestTasksStartConcurrently(t *testing.T) {
	r := newRig(t)
	var all []protocol.Assignment
	var releases []func()
	for i := range 30 {
		id := fmt.Sprintf("t%02d", i)
		all = append(all, task(id, "assigned", "running"))
		releases = append(releases, r.engine.Hold("start "+id))
	}
	r.start()
	r.send(full(all...))
	r.waitFor("all tasks start at the same time", func() bool { return r.engine.PeakStarts() == 30 })
	for _, release := range releases {
		release()
	}
	for _, a := range all {
		r.waitForState(a.Task.ID, swarm.TaskStateRunning)
	}
}

func TestTimeLimit(t *testing.T) {
	r, job := newRig(t), task("t1", "assigned", "complete")
	job.Task.JobIteration, job.Service.Labels = &swarm.Version{}, map[string]string{label.Timeout: "50ms"}
	r.start()
	r.send(full(job))
	got := r.waitForState("t1", swarm.TaskStateFailed)
	if !strings.Contains(got.Err, "time limit") || r.engine.State("t1") == agent.ContainerRunning {
		t.Errorf("got %+v, want a container that was stopped for its time limit", got)
	}
}
