package services

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestOwnRestartDelay(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Minute)}
		})
		cl.advance(time.Second)
		cl.endTask(cl.tasks(running)[0], swarm.TaskStateFailed)
		cl.advance(59 * time.Second)
		cl.expect(0, "running", running)
		cl.advance(2 * time.Second)
		cl.expect(1, "running", running)
	})
}

func TestRollbackConfig(t *testing.T) {
	for _, tc := range []struct {
		config  swarm.UpdateConfig
		failure bool // the first task that is rolled back fails
		want    string
	}{
		{swarm.UpdateConfig{Parallelism: 1}, false, "rollback_completed, 4 done, never below 3"},
		{swarm.UpdateConfig{Parallelism: 2, Delay: time.Hour}, false, "rollback_started, 2 done, never below 2"},
		{swarm.UpdateConfig{Monitor: time.Hour}, false, "rollback_started, 4 done"},
		{swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}, false, "rollback_completed, 4 done, never below 4"},
		{swarm.UpdateConfig{Parallelism: 1}, true, "rollback_paused"},
		{swarm.UpdateConfig{Parallelism: 1, MaxFailureRatio: 0.3}, true, "rollback_completed"},
		{swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionContinue}, true, "rollback_completed"},
	} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1)
			cl.createService(replicas(4), func(s *swarm.ServiceSpec) { s.RollbackConfig = &tc.config })
			cl.advance(time.Second)
			cl.update(forceUpdate)
			cl.advance(30 * time.Second)
			cl.do(func(tx *store.Tx) { // docker service rollback
				s := *tx.Service("svc")
				s.Spec, s.PreviousSpec, s.SpecVersion = *s.PreviousSpec, nil, 1
				s.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackStarted, StartedAt: new(time.Now())}
				tx.Update(&s)
			})
			fewest, fail := 4, tc.failure
			for range 300 {
				fewest = min(fewest, len(cl.tasks(running)))
				if done := cl.tasks(atVersion(1)); fail && len(done) > 0 {
					cl.endTask(done[0], swarm.TaskStateFailed)
					fail = false
				}
				cl.advance(100 * time.Millisecond)
			}
			got := fmt.Sprintf("%s, %d done, never below %d", cl.service().UpdateStatus.State, len(cl.tasks(atVersion(1))), fewest)
			if !strings.HasPrefix(got, tc.want) {
				cl.Errorf("%+v: got %s", tc, got)
			}
		})
	}
}
