package tasklife

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// Name returns the name that Docker gives a task: service.slot.task, or service.node.task for global services.
func Name(v *store.View, t *store.Task) string {
	service := t.ServiceID
	if s := v.Service(t.ServiceID); s != nil {
		service = s.Spec.Name
	}
	slot := t.NodeID
	if t.Slot != 0 {
		slot = strconv.Itoa(t.Slot)
	}
	return cmp.Or(t.Name, fmt.Sprintf("%s.%s.%s", service, slot, t.ID))
}

// ServiceStatus returns the numbers of tasks that "service ls" shows.
func ServiceStatus(s *store.Service, tasks []*store.Task) *swarm.ServiceStatus {
	st := &swarm.ServiceStatus{}
	job, slots := IsJob(s.Spec.Mode), map[string]bool{}
	for _, t := range tasks {
		if t.Hook() || job && (t.JobIteration == nil || s.JobStatus == nil || *t.JobIteration != s.JobStatus.JobIteration) {
			continue
		}
		switch {
		case t.Status.State == swarm.TaskStateRunning && Wanted(t):
			// A task that should stop does not count. It may be on an unreachable node.
			st.RunningTasks++
		case t.Status.State == swarm.TaskStateComplete && job:
			st.CompletedTasks++
		}
		if Wanted(t) && s.Spec.Mode.Replicated == nil {
			slots[fmt.Sprint(t.Slot, t.NodeID)] = true // a slot has two tasks during a handover
		}
	}
	st.DesiredTasks = uint64(len(slots))
	switch m := s.Spec.Mode; {
	case m.Replicated != nil && m.Replicated.Replicas != nil:
		st.DesiredTasks = *m.Replicated.Replicas
	case m.ReplicatedJob != nil && m.ReplicatedJob.MaxConcurrent != nil: // as in Docker, also after the job has finished
		st.DesiredTasks = *m.ReplicatedJob.MaxConcurrent
	}
	return st
}
