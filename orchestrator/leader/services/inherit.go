package services

import (
	"cmp"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Compose starts a container again after a crash, a reboot or "restart", and so keeps its files outside of volumes. A project's task gets
// those files from its predecessor, if it has the same spec and comes to the same node.

// inherits returns store.Task.Inherits for a new task of a slot with a version.
func (c *cycle) inherits(s *slot, version uint64) string {
	if !c.service.Data.Guarded || !label.InProject(c.template.ContainerSpec) || tasklife.IsJob(c.service.Spec.Mode) {
		return ""
	}
	i := slices.IndexFunc(s.tasks, func(t *store.Task) bool { return tasklife.HadProcess(t) && !c.wasOutlived(t) })
	if i < 0 || tasklife.In(s.tasks[i], tasklife.Rebalancing) {
		return ""
	}
	last := s.tasks[i]
	was, is := c.view.Spec(c.id, last.SpecVersion), c.view.Spec(c.id, version)
	if was == nil || is == nil || was != is && !reflect.DeepEqual(containerOf(was), containerOf(is)) {
		return ""
	}
	// The files of an earlier stay on this node are outdated.
	if first := c.view.Task(last.Inherits); first != nil && first.NodeID != last.NodeID {
		return last.ID
	}
	return cmp.Or(last.Inherits, last.ID)
}

// wasOutlived reports whether a successor has ended before the task that it was to replace.
func (c *cycle) wasOutlived(t *store.Task) bool {
	old := c.view.Task(t.Replaces)
	return old != nil && tasklife.Ended(t) && (!tasklife.Ended(old) || old.Status.Timestamp.After(t.Status.Timestamp))
}

// containerOf returns what would make Compose create a new container for a version. New data in mounted files does not.
func containerOf(s *store.Spec) swarm.TaskSpec {
	t := store.WithFileVersions(s.Template, "")
	t.ForceUpdate, t.ContainerSpec = stopped.Recreations(t.ForceUpdate), new(*t.ContainerSpec)
	t.ContainerSpec.Secrets, t.ContainerSpec.Configs = nil, nil
	return t
}
