package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife"
)

func TestReplicaWithoutNodeDoesNotBlock(t *testing.T) {
	for _, order := range []swarm.UpdateOrder{swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst} {
		runCluster(t, func(cl *testCluster) {
			defer cl.startScheduler()()
			cl.nodes(2)
			cl.createService(replicas(2), func(s *swarm.ServiceSpec) {
				onePerNode(s)
				s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: order}
			})
			cl.advance(time.Second)
			cl.node("n1", drain)
			cl.advance(time.Second)
			cl.update(forceUpdate)
			cl.advance(10 * time.Second)
			cl.expectUpdate(swarm.UpdateStateCompleted)
			cl.expect(1, "at version 2", atVersion(2))
			cl.expect(0, "at version 1", atVersion(1))
			cl.node("n1", activate)
			cl.advance(time.Second)
			cl.expect(2, "at version 2", atVersion(2))
		})
	}
}

func TestUpdateCompletesAfterLossOfNode(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(2)
		cl.createService(replicas(2), func(s *swarm.ServiceSpec) {
			onePerNode(s)
			s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Delay: 10 * time.Second}
		})
		cl.advance(time.Second)
		cl.update(forceUpdate)
		cl.advance(5 * time.Second)
		cl.expectUpdate(swarm.UpdateStateUpdating)
		cl.node(cl.tasks(atVersion(1))[0].NodeID, down)
		cl.advance(time.Minute)
		cl.expectUpdate(swarm.UpdateStateCompleted)
		cl.expect(1, "running", running)
	})
}

func TestUpdateWithoutAnyNodeIsNotComplete(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.createService(replicas(2), nil)
		cl.advance(time.Second)
		cl.update(forceUpdate)
		cl.advance(10 * time.Second)
		cl.expectUpdate(swarm.UpdateStateUpdating)
	})
}

func TestNewVersionSkipsRestartDelay(t *testing.T) {
	for _, condition := range []swarm.RestartPolicyCondition{swarm.RestartPolicyConditionAny, swarm.RestartPolicyConditionNone} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1)
			cl.unprepared = swarm.TaskStateRejected
			cl.createService(replicas(1), func(s *swarm.ServiceSpec) {
				s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: condition, Delay: new(time.Hour)}
			})
			cl.advance(time.Second)
			cl.unprepared = ""
			cl.update(forceUpdate)
			cl.advance(time.Second)
			cl.expect(1, "at version 2", atVersion(2))
			cl.advance(10 * time.Second)
			cl.expectUpdate(swarm.UpdateStateCompleted)
		})
	}
}

func TestChangeThatReplacesNoTask(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(2)
		cl.createService(replicas(1), onePerNode)
		cl.advance(10 * time.Second)
		cl.update(func(s *swarm.ServiceSpec) { s.Labels = map[string]string{"a": "b"} })
		cl.expectUpdate(swarm.UpdateStateCompleted)
		for _, tc := range []struct {
			replicas, failing uint64
			completes         bool
		}{{2, 1, false}, {2, 0, true}, {3, 0, false}, {3, 0, false}, {0, 0, true}} {
			cl.failingVersion = tc.failing
			cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(tc.replicas) })
			cl.advance(20 * time.Second)
			if status := cl.service().UpdateStatus; (status != nil) != tc.completes {
				t.Errorf("%+v: status %+v", tc, status)
			}
		}
	})
}

// A task that must run only once is not repeated because an update was tried meanwhile.
func TestRolledBackUpdateKeepsRestartPolicy(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), func(s *swarm.ServiceSpec) {
			neverRestart(s)
			s.UpdateConfig = &swarm.UpdateConfig{FailureAction: swarm.UpdateFailureActionRollback}
		})
		cl.advance(time.Second)
		cl.unprepared = swarm.TaskStateRejected
		cl.update(forceUpdate)
		cl.advance(time.Second)
		cl.endTask(cl.tasks(running)[0], swarm.TaskStateComplete)
		cl.expect(0, "wanted", tasklife.Wanted)
	})
}
