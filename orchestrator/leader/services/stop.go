package services

import (
	"maps"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/stopped"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// keepStopped reports whether the service is stopped, and then shuts its tasks down. Unlike after a scale-down, their containers stay, so
// that they keep their logs and the engine does not prune their volumes. The tasks get the label, which has their grace period.
func (e *evictor) keepStopped(d *decision) bool {
	if !stopped.Is(&e.service.Spec) {
		return false
	}
	for _, t := range e.tasks {
		if tasklife.Before(t.DesiredState, swarm.TaskStateShutdown) && !d.full() {
			next := e.shutDown(t)
			next.Slept, next.Labels = true, map[string]string{label.Stopped: e.service.Spec.Labels[label.Stopped]}
			maps.Copy(next.Labels, t.Labels)
			d.update(next)
		}
	}
	return true
}
