package agent_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/policy"
)

func TestTaskWaitsForItsPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.cfg.DrainTimeout, r.cfg.AckPeriod = time.Minute, time.Second
		r.start()
		waitsFor := func(what string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			if got := r.engine.State("a"); got != agent.ContainerCreated {
				t.Fatalf("the container is in state %v, want it to wait for %s", got, what)
			}
		}
		send := func(revision uint64, services ...protocol.Service) {
			m := network(revision, "a")
			m.Networks[0].Endpoints[0].ServiceID, m.Networks[0].Services = "web", services
			r.send(m)
		}
		web := protocol.Service{ID: "web", Policy: policy.Policy{To: policy.Side{Closed: true}}}
		release := r.managers.HoldDrained()
		r.send(full(mesh(task("a", swarm.TaskStateAssigned, swarm.TaskStateRunning))))
		r.send(network(1))
		waitsFor("its endpoint")
		send(2)
		waitsFor("its service")
		send(3, web)
		waitsFor("the other nodes")
		r.plane.Freeze()
		send(4, web)
		synctest.Wait()
		release()
		waitsFor("the rules that changed meanwhile")
		r.plane.Thaw()
		r.waitForState("a", swarm.TaskStateRunning)
	})
}

func TestPolicyErrorsAreReported(t *testing.T) {
	r, failures := newRig(t), make(chan error, 3)
	failures <- nil
	failures <- errors.New("map full")
	close(failures)
	r.cfg.PolicyError = func() error { return <-failures }
	r.start()
	r.waitFor("the error, and then its end", func() bool {
		acks := r.managers.Acks()
		i := slices.IndexFunc(acks, func(a protocol.Ack) bool { return a.PolicyError == "map full" })
		return i >= 0 && len(acks) > i+1 && !acks[i+1].Same && acks[i+1].PolicyError == ""
	})
}
