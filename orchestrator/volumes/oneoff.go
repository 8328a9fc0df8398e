package volumes

import (
	"cmp"
	"slices"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// NodeForOneOff returns the ID of a node on which a one-off command sees the same files as its service. It returns "" if there are none,
// or if the scheduler keeps all tasks of the service with them.
func NodeForOneOff(v *store.View, s *store.Service) string {
	template, task := &s.Spec.TaskTemplate, firstTask(s)
	task.Slot = 0
	home := NewLocator(v).HomeOf(task)
	if home.Required || !Has(s) && len(Writable(template)) == 0 {
		return ""
	}
	var owned, used, others []string
	for _, name := range common(v, s) {
		for _, c := range v.VolumesNamed(name) {
			if belongsTo(v, s, c) {
				owned = append(owned, c.NodeID)
			} else if !c.Remote && !c.Stale && !c.Released {
				others = append(others, c.NodeID)
			}
		}
	}
	for _, t := range RunningReplicas(v, s) {
		used = append(used, t.NodeID)
	}
	for _, t := range v.TasksOfService(s.ID) {
		if t.Dormant && tasklife.Wanted(t) {
			used = append(used, t.NodeID)
		}
	}
	allowed := allowedBy(v, template)
	ids := slices.DeleteFunc(slices.Concat(home.Nodes, owned, used, others), func(id string) bool {
		return v.Node(id) == nil || !allowed(&store.Volume{NodeID: id})
	})
	if i := slices.IndexFunc(ids, func(id string) bool { return placement.Open(v.Node(id)) }); i >= 0 && len(home.Nodes) == 0 {
		return ids[i]
	}
	return cmp.Or(ids...)
}

// RunningReplicas returns the replicas of a service that run, are starting or sleep, in the order of their slots.
func RunningReplicas(v *store.View, s *store.Service) []*store.Task {
	tasks := slices.DeleteFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
		return t.Hook() || !tasklife.Wanted(t) || tasklife.Ended(t) || !tasklife.Started(t) && (!t.Dormant || !tasklife.Placed(t))
	})
	slices.SortStableFunc(tasks, func(a, b *store.Task) int { return a.Slot - b.Slot })
	return tasks
}
