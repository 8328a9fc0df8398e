package importer

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// stoppedLabel marks the services that an import has stopped in the Docker swarm. Its value holds the state needed to restore them.
// In the new cluster it marks those that a revert is about to remove.
const stoppedLabel = "meshctl.import.stopped"

// unsatisfiable is a constraint that no node satisfies. It stops the tasks of a global service.
const unsatisfiable = "node.labels." + stoppedLabel + "==true"

// stopped is the value of stoppedLabel.
type stopped struct {
	Replicas *uint64  `json:",omitempty"` // nil for a global service
	Running  int      // how many tasks ran
	Nodes    []string // the IDs of their nodes in the Docker swarm
}

// stoppedState returns what an earlier import wrote, or nil if the service was not stopped.
func stoppedState(s swarm.Service) (*stopped, error) {
	text, has := s.Spec.Labels[stoppedLabel]
	if !has {
		return nil, nil //nolint:nilnil // no error, and nothing there
	}
	var was stopped
	if err := json.Unmarshal([]byte(text), &was); err != nil {
		return nil, fmt.Errorf("label %s of service %s is damaged: %w", stoppedLabel, s.Spec.Name, err)
	}
	return &was, nil
}

// stoppedSpec returns a copy of s that runs no tasks and records was in stoppedLabel.
func stoppedSpec(s swarm.ServiceSpec, was stopped) (swarm.ServiceSpec, error) {
	s = copySpec(s)
	text, err := json.Marshal(was)
	if err != nil {
		return s, err
	}
	if s.Labels == nil {
		s.Labels = map[string]string{}
	}
	s.Labels[stoppedLabel] = string(text)
	if s.Mode.Replicated != nil {
		s.Mode.Replicated.Replicas = new(uint64)
		return s, nil
	}
	if s.TaskTemplate.Placement == nil {
		s.TaskTemplate.Placement = &swarm.Placement{}
	}
	s.TaskTemplate.Placement.Constraints = append(s.TaskTemplate.Placement.Constraints, unsatisfiable)
	return s, nil
}

// restored reverts stoppedSpec.
func restored(s swarm.ServiceSpec, was *stopped) swarm.ServiceSpec {
	if was == nil {
		return s
	}
	s = copySpec(s)
	maps.DeleteFunc(s.Labels, func(name, _ string) bool { return name == stoppedLabel })
	if s.Mode.Replicated != nil {
		s.Mode.Replicated.Replicas = was.Replicas
	}
	if p := s.TaskTemplate.Placement; p != nil {
		p.Constraints = slices.DeleteFunc(p.Constraints, func(c string) bool { return c == unsatisfiable })
	}
	return s
}
