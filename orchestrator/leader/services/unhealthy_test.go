package services

import (
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func TestUnhealthyTaskServesOnlyAlone(t *testing.T) {
	sick, other := &store.Task{}, &store.Task{}
	sick.DesiredState, other.DesiredState = swarm.TaskStateRunning, swarm.TaskStateRunning
	sick.Status = swarm.TaskStatus{State: swarm.TaskStateStarting, Err: tasklife.LeftUnhealthy}
	for _, other.Status.State = range []swarm.TaskState{swarm.TaskStateStarting, swarm.TaskStateRunning, swarm.TaskStateFailed} {
		var d decision
		if serveUnhealthy([]*store.Task{sick, other}, &d); len(d.steps) != 1 {
			t.Fatalf("beside a task that is %s: got %d steps, want 1", other.Status.State, len(d.steps))
		}
		sick = d.steps[0].update[0]
		if got, want := tasklife.Serves(sick), other.Status.State != swarm.TaskStateRunning; got != want {
			t.Errorf("beside a task that is %s: serves is %v, want %v", other.Status.State, got, want)
		}
	}
}

func TestRestartDelayOfProjectsGrows(t *testing.T) {
	c := &cycle{template: &swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{label.Compose: "db"}}}}
	c.service = &store.Service{}
	r, last := restarts{cycle: c, policy: policyOf(c)}, &store.Task{}
	var got []time.Duration
	for _, ran := range []time.Duration{0, 0, 0, 0, 0, 0, 0, time.Minute} {
		next := &store.Task{}
		last.Status.State, last.UpdatedAt = swarm.TaskStateFailed, last.CreatedAt.Add(ran)
		r.inheritCount(next, last)
		got, last = append(got, r.delay(next, last)), next
	}
	if want := "[100ms 200ms 400ms 800ms 1.6s 3.2s 5s 100ms]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
