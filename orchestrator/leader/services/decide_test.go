package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// A panic here would also crash every later leader.
func TestServiceWithoutTemplateIsLeftAlone(t *testing.T) {
	now := time.Now()
	s := &store.Service{}
	s.ID, s.Spec.Mode = "s", replicas(1)
	failed, next := &store.Task{}, &store.Task{}
	failed.ID, failed.Slot, failed.DesiredState, failed.Status.State = "old", 1, swarm.TaskStateShutdown, swarm.TaskStateFailed
	next.ID, next.Slot, next.DesiredState, next.CreatedAt = "new", 1, swarm.TaskStateReady, now
	if d := decide(snapshot{id: s.ID, service: s, tasks: []*store.Task{failed, next}, now: now}); d.service != nil || len(d.steps) > 0 {
		t.Errorf("%+v", d)
	}
}
