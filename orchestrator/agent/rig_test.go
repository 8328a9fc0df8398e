package agent_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/agent/agenttest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/test/support/eventually"
)

const self = "self"

// rig runs an agent with fakes. Like the real components, the fakes outlive the agent.
type rig struct {
	t        *testing.T
	log      *agenttest.Log
	engine   *agenttest.Engine
	managers *agenttest.Managers
	plane    *agenttest.Dataplane
	cfg      agent.Config
	agent    *agent.Agent
	stop     func()
}

func newRig(t *testing.T, managers ...swarm.Peer) *rig {
	t.Helper()
	r := &rig{t: t, log: &agenttest.Log{}, engine: agenttest.NewEngine(), plane: agenttest.NewDataplane()}
	r.managers = agenttest.NewManagers(r.log)
	if len(managers) == 0 {
		managers = []swarm.Peer{{NodeID: "m1", Addr: "m1:2377"}}
	}
	r.cfg = agent.Config{
		NodeID: self, Managers: managers, Client: r.managers, Runner: r.engine, Engine: r.engine, Dataplane: r.plane,
		DataAddr: netip.MustParseAddr("192.0.2.1"), StateDir: t.TempDir(),
		Logger:      slog.New(slog.NewTextHandler(debugLog{}, &slog.HandlerOptions{Level: slog.LevelDebug})),
		Backoff:     tick.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond},
		PullBackoff: tick.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond},
		AckPeriod:   20 * time.Millisecond, DrainTimeout: 200 * time.Millisecond, ReadyTimeout: time.Minute,
	}
	t.Cleanup(func() { r.stopAgent() })
	return r
}

type debugLog struct{}

func (debugLog) Write(p []byte) (int, error) {
	if os.Getenv("AGENT_LOG") != "" {
		return os.Stderr.Write(p)
	}
	return len(p), nil
}

// start starts an agent. stopAgent stops it and waits for all its goroutines.
func (r *rig) start() { r.run(agent.New(r.cfg)) }

func (r *rig) run(a *agent.Agent) {
	r.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	r.agent = a
	go func() { done <- a.Run(ctx) }()
	r.stop = func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				r.t.Errorf("Run: %v", err)
			}
		case <-time.After(time.Minute):
			r.t.Error("Run does not return")
		}
	}
}

func (r *rig) stopAgent() {
	if r.stop != nil {
		r.stop()
		r.stop = nil
	}
}

// send sends a message once there is a session.
func (r *rig) send(m protocol.Message) {
	r.t.Helper()
	r.waitFor("a session accepts the message", func() bool { return r.managers.Send(m) })
}

func (r *rig) waitFor(what string, ok func() bool) {
	r.t.Helper()
	err := eventually.Within(time.Minute).Every(time.Millisecond).Try(func() error {
		if !ok() {
			return errors.New(what)
		}
		return nil
	})
	if err != nil {
		r.t.Fatalf("%v; log %q, engine %q", err, r.log.All(), r.engine.Events.All())
	}
}

func (r *rig) waitForState(id string, s swarm.TaskState) swarm.TaskStatus {
	r.t.Helper()
	r.waitFor(fmt.Sprintf("%s is %s", id, s), func() bool { return r.managers.Status(id).State == s })
	return r.managers.Status(id)
}

// full returns a message that replaces all assignments.
func full(tasks ...protocol.Assignment) protocol.Message {
	return protocol.Message{Heartbeat: time.Minute, Tasks: &protocol.Tasks{Full: true, Set: tasks}}
}

func change(tasks ...protocol.Assignment) protocol.Message {
	return protocol.Message{Tasks: &protocol.Tasks{Set: tasks}}
}

// task returns an assignment on the engine's own network. mesh adds network n1.
func task(id string, state, desired swarm.TaskState) protocol.Assignment {
	return protocol.Assignment{ServiceName: "web", Task: swarm.Task{
		ID: id, NodeID: self, Slot: 1, DesiredState: desired, Status: swarm.TaskStatus{State: state},
	}}
}

func mesh(a protocol.Assignment) protocol.Assignment {
	n := swarm.Network{ID: "n1"}
	n.Spec.Name = "ov"
	a.Task.NetworksAttachments = []swarm.NetworkAttachment{{Network: n, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.2/24")}}}
	return a
}

func network(revision uint64, tasks ...string) protocol.Message {
	n := protocol.NetworkChange{Network: protocol.Network{ID: "n1", Name: "ov", Revision: revision}}
	for _, id := range tasks {
		n.Endpoints = append(n.Endpoints, protocol.Endpoint{TaskID: id})
	}
	return protocol.Message{Networks: []protocol.NetworkChange{n}}
}

// forwardOnly fails the test if a reported state does not come after the previous one.
func forwardOnly(t *testing.T, statuses []swarm.TaskStatus) {
	t.Helper()
	last := swarm.TaskState("assigned")
	for _, s := range statuses {
		if rankOf(s.State) <= rankOf(last) {
			t.Errorf("%s after %s", s.State, last)
		}
		last = s.State
	}
}

func rankOf(s swarm.TaskState) int {
	return slices.Index([]swarm.TaskState{
		"assigned", "accepted", "preparing", "ready", "starting", "running", "complete", "shutdown", "failed", "rejected"}, s)
}
