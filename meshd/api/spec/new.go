package spec

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// RequireKnown returns an error if an object gets a label that a node of the previous release would ignore.
func RequireKnown(v *store.View, on label.Place, before, next map[string]string) error {
	if key := on.FirstNew(before, next); key != "" {
		return v.Require("label " + key)
	}
	return nil
}

// requireKnownLabels is RequireKnown for a service and its containers. old is nil for a new service.
func requireKnownLabels(v *store.View, next *swarm.ServiceSpec, old *store.Service) error {
	before := &cmp.Or(old, &store.Service{}).Spec
	ofTasks := func(s *swarm.ServiceSpec) map[string]string {
		return cmp.Or(s.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{}).Labels
	}
	return cmp.Or(RequireKnown(v, label.OnService, before.Labels, next.Labels), RequireKnown(v, label.OnTask, ofTasks(before), ofTasks(next)))
}
