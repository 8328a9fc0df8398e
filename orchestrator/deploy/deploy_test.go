package deploy

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// The tests of meshd/api/cluster check the errors, with their statuses.
func TestVersionsAndCredentials(t *testing.T) {
	image := func(name string) swarm.ServiceSpec {
		return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}, TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: name}}}
	}
	admit := func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
	s, p := storetest.New()
	for _, step := range []struct {
		name        string
		change      Change
		version     uint64
		image, auth string
	}{
		{"creation", Change{Spec: image("a"), Auth: "one"}, 1, "a", "one"},
		{"new credentials alone", Change{Spec: image("a"), Auth: "two"}, 1, "a", "two"},
		{"new image", Change{Spec: image("b")}, 2, "b", "two"},
		{"new image and credentials", Change{Spec: image("c"), Auth: "three"}, 3, "c", "three"},
		{"rollback", Change{Rollback: true, PreviousAuth: true}, 4, "b", "two"},
		{"return to the interrupted version", Change{Spec: image("c"), PreviousAuth: true}, 3, "c", "three"},
		{"rollback to a higher number", Change{Rollback: true, PreviousAuth: true}, 5, "b", "two"},
	} {
		err := store.Transact(t.Context(), s, p, func(tx *store.Tx) error {
			if old := tx.Service("id"); old != nil {
				return step.change.Update(tx, old, admit, time.Now())
			}
			return step.change.Create(tx, "id", admit, time.Now())
		})
		if err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		s.View(func(v *store.View) {
			got := v.Spec("id", v.Service("id").SpecVersion)
			if image := got.Template.ContainerSpec.Image; got.Number != step.version || image != step.image || got.RegistryAuth != step.auth {
				t.Errorf("%s: version %d of %s with %q, want %d of %s with %q", step.name, got.Number, image, got.RegistryAuth, step.version, step.image, step.auth)
			}
		})
	}
}
