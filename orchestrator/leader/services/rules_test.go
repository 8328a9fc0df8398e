package services

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// A service may have many long constraints and thousands of tasks. A cycle must evaluate the
// constraints once for each node, and not for each task. The test changes the nodes after the
// first evaluation, so that a second one would have another result.
func TestConstraintsEvaluatedOncePerNode(t *testing.T) {
	svc := &store.Service{SpecVersion: 1}
	svc.ID, svc.Spec.Mode = "svc", replicas(10)
	spec := &store.Spec{ServiceID: "svc", Number: 1}
	spec.Template.Placement = &swarm.Placement{Constraints: []string{"node.labels.zone==a"}}
	nodes := map[string]*store.Node{}
	for i, zone := range []string{"a", "b"} {
		n := &store.Node{}
		n.ID, n.Spec.Labels = fmt.Sprint("n", i), map[string]string{"zone": zone}
		n.Status.State = swarm.NodeStateReady
		nodes[n.ID] = n
	}
	var tasks []*store.Task
	for i := range 10 {
		task := &store.Task{SpecVersion: 1}
		task.ID, task.ServiceID, task.Slot, task.NodeID = fmt.Sprint("t", i), "svc", i+1, fmt.Sprint("n", i%2)
		task.DesiredState, task.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
		tasks = append(tasks, task)
	}
	c := newReconciler(snapshot{id: "svc", service: svc, tasks: tasks, specs: []*store.Spec{spec}, nodes: nodes})
	first := []bool{c.evictor.mustReplace(tasks[0]), c.evictor.mustReplace(tasks[1])}
	if first[0] || !first[1] {
		t.Fatalf("tasks to replace: %v, want only the one in zone b", first)
	}
	nodes["n0"].Spec.Labels["zone"], nodes["n1"].Spec.Labels["zone"] = "b", "a"
	for i, task := range tasks {
		if c.evictor.mustReplace(task) != first[i%2] {
			t.Errorf("the constraints were evaluated again for %s", task.ID)
		}
	}
}

// The loop must parse the constraints of a spec once, and forget them with the spec.
func TestConstraintsParsedOnce(t *testing.T) {
	l := New(Config{})
	s, _ := storetest.New()
	s.View(l.Reset)
	spec, broken := &store.Spec{ServiceID: "svc", Number: 1}, &store.Spec{ServiceID: "svc", Number: 2}
	spec.Template.Placement = &swarm.Placement{Constraints: []string{"node.role==worker"}}
	broken.Template.Placement = &swarm.Placement{Constraints: []string{"nonsense"}}
	svc := &store.Service{SpecVersion: 1}
	cycle := func() *placement.Rules {
		c := newCycle(snapshot{id: "svc", service: svc, specs: []*store.Spec{spec, broken}, rules: l.rules})
		if c.versions[2] != nil {
			t.Error("constraints that cannot be parsed have rules")
		}
		return c.versions[1]
	}
	if first := cycle(); first == nil || cycle() != first {
		t.Error("the second cycle parsed the constraints again")
	}
	l.Observe(store.Event{Action: store.Remove, Old: spec})
	l.Observe(store.Event{Action: store.Remove, Old: broken})
	if len(l.rules) != 0 {
		t.Errorf("%d removed specs are still cached", len(l.rules))
	}
}
