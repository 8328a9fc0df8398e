package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// report changes the status of tasks, as their nodes would.
func (cl *testCluster) report(tasks []*store.Task, state swarm.TaskState, why reasons.Task, text string) {
	cl.do(func(tx *store.Tx) {
		for _, t := range tasks {
			next := *tx.Task(t.ID)
			next.Status.State = state
			next.Explain(why, text)
			tx.Update(&next)
		}
	})
}

func TestUnhealthyReplicasAreReplacedOneAtATime(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(3)
		cl.createService(replicas(3), nil)
		cl.advanceInSteps(2*ailingPatience, time.Second)
		all, evicted := cl.tasks(running), func(t *store.Task) bool { return t.Evicted && !tasklife.Ended(t) }
		want := func(when string, serving, ending int) {
			t.Helper()
			if s, e := len(cl.tasks(tasklife.Serves)), len(cl.tasks(evicted)); s != serving || e != ending {
				t.Fatalf("%s: %d tasks serve and %d are evicted, want %d and %d", when, s, e, serving, ending)
			}
		}
		cl.report(all[:2], swarm.TaskStateRunning, reasons.LeftUnhealthy, tasklife.LeftUnhealthy)
		want("two are unhealthy", 1, 1)
		cl.report(all[2:], swarm.TaskStateRunning, reasons.LeftUnhealthy, tasklife.LeftUnhealthy)
		want("all are unhealthy", 2, 1)

		cl.failingVersion = 1
		cl.report(cl.tasks(evicted), swarm.TaskStateFailed, reasons.Unhealthy, "unhealthy")
		cl.advanceInSteps(10*time.Minute, time.Second)
		want("the successors fail too", 2, 0)

		cl.failingVersion = 0
		cl.report(cl.tasks(tasklife.Ailing)[:1], swarm.TaskStateRunning, 0, "")
		cl.advanceInSteps(ailingPatience-time.Second, time.Second)
		if n := len(cl.tasks(evicted)); n > 0 {
			t.Fatal("a task is evicted before its next check could pass")
		}
		cl.advanceInSteps(5*time.Second, time.Second)
		want("one stays unhealthy beside healthy ones", 2, 1)
	})
}

func TestRepeatedFailuresBackOff(t *testing.T) {
	for _, state := range []swarm.TaskState{swarm.TaskStateFailed, swarm.TaskStateRejected} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1)
			cl.failingVersion = 1
			if state == swarm.TaskStateRejected {
				cl.unprepared = state
			}
			cl.createService(replicas(1), nil)
			cl.advanceInSteps(10*time.Minute, time.Second)
			before := len(cl.tasks(tasklife.Failed))
			cl.advanceInSteps(10*time.Minute, time.Second)
			if n := len(cl.tasks(tasklife.Failed)) - before; n < 4 || n > 10 {
				t.Errorf("%d tasks were %s in ten minutes, want 4 to 10", n, state)
			}
			cl.failingVersion, cl.unprepared = 0, ""
			cl.do(func(tx *store.Tx) { tx.Update(new(*tx.Services()[0])) }) // as for new credentials
			cl.advanceInSteps(3*defaultDelay, time.Second)
			if len(cl.tasks(running)) != 1 {
				t.Errorf("after tasks were %s, a change of the service does not end the backoff", state)
			}
		})
	}
}
