package services

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

func TestOneOff(t *testing.T) {
	const ready, started, removed = swarm.TaskStateReady, swarm.TaskStateComplete, swarm.TaskStateRemove
	for name, tc := range map[string]struct {
		attached             bool
		desired, state, want swarm.TaskState
		silent               time.Duration
		nodeRemoved          bool
	}{
		"waits for its client":        {desired: ready, state: ready},
		"starts for its client":       {attached: true, desired: ready, state: ready, want: started},
		"is not repeated":             {attached: true, desired: started, state: swarm.TaskStateFailed},
		"outlasts a pause":            {attached: true, desired: started, state: swarm.TaskStateRunning, silent: store.OneOffLease - time.Second},
		"goes with its client":        {attached: true, desired: started, state: swarm.TaskStateRunning, silent: store.OneOffLease, want: removed},
		"leaves no history":           {attached: true, desired: started, state: swarm.TaskStateFailed, silent: store.OneOffLease, want: removed},
		"is not moved to other nodes": {attached: true, desired: started, state: swarm.TaskStateRunning, nodeRemoved: true, want: removed},
	} {
		task, node, now := &store.Task{OneOff: &store.OneOff{Attached: tc.attached}}, &store.Node{}, time.Now()
		task.ID, task.NodeID, task.DesiredState, task.Status.State = "t", "n", tc.desired, tc.state
		node.Status.State, node.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		c := &cycle{snapshot: snapshot{now: now, renewed: map[string]time.Time{"t": now.Add(-tc.silent)}}}
		if c.tasks, c.hooks, c.oneOffs = splitHooks([]*store.Task{task}); !tc.nodeRemoved {
			c.nodes = map[string]*store.Node{"n": node}
		}
		var d decision
		gate{cycle: c, data: &data{}, d: &d}.followOneOffs()
		var got swarm.TaskState
		for _, st := range d.steps {
			got = st.update[0].DesiredState
		}
		if got != tc.want || len(c.tasks)+len(c.hooks) > 0 || got != removed && d.wakeAt.IsZero() {
			t.Errorf("%s: changes to %q and wakes at %v, want %q", name, got, d.wakeAt, tc.want)
		}
	}
}
