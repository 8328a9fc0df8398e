package services

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

func TestRollbackKeepsCredentialsWithTheirRegistry(t *testing.T) {
	template := func(image string) swarm.TaskSpec {
		return swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: image}}
	}
	for previous, want := range map[string]string{"a.test/app:1": "login", "b.test/app:1": ""} {
		var c cycle
		var d decision
		c.service = &store.Service{SpecVersion: 2}
		c.service.PreviousSpec, c.service.UpdateStatus = &swarm.ServiceSpec{TaskTemplate: template(previous)}, &swarm.UpdateStatus{}
		c.specs = []*store.Spec{{Number: 2, Template: template("a.test/app:2"), RegistryAuth: "login"}}
		if (statusWriter{&c, &d}).rollback(reasons.Update{}, ""); d.spec.RegistryAuth != want {
			t.Errorf("%s gets %q, want %q", previous, d.spec.RegistryAuth, want)
		}
	}
}
