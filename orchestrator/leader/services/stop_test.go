package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
)

func TestStoppedServiceKeepsItsTasks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(2), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
		})
		cl.advanceInSteps(5*time.Second, time.Second)
		cl.update(func(s *swarm.ServiceSpec) { s.Labels = map[string]string{}; stopped.Set(s, new(3)) })
		cl.advanceInSteps(time.Minute, time.Second)
		cl.expect(0, "running", running)
		cl.expect(2, "shut down with the grace period", func(t *store.Task) bool {
			return t.DesiredState == swarm.TaskStateShutdown && stopped.Grace(t.Labels) != nil
		})
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(2) })
		cl.advanceInSteps(5*time.Second, time.Second)
		cl.expect(2, "running after a scale-up", running)
	})
}
