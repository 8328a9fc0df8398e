package deploy

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// The tests of meshd/api/services check the errors, with their statuses.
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
		{"another spelling of the registry", Change{Spec: image("docker.io/x/d")}, 6, "docker.io/x/d", "two"},
		{"another registry", Change{Spec: image("r.test/a")}, 7, "r.test/a", ""},
		{"its credentials", Change{Spec: image("r.test/a"), Auth: "r"}, 7, "r.test/a", "r"},
		{"another port", Change{Spec: image("r.test:1/a"), PreviousAuth: true}, 8, "r.test:1/a", ""},
		{"return to the previous registry", Change{Spec: image("r.test/b")}, 9, "r.test/b", "r"},
		{"rollback with the current credentials", Change{Rollback: true, Auth: "r"}, 10, "r.test:1/a", ""},
		{"rollback to a private registry", Change{Rollback: true}, 9, "r.test/b", "r"},
		{"rollback of a stack", Change{Spec: image("e"), Restore: true}, 11, "e", ""},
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

func TestRollbackSkipsAFailedVersion(t *testing.T) {
	admit := func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
	s, p := storetest.New()
	for _, image := range []string{"good", "crashes", "fails requests", ""} {
		ch := Change{Rollback: image == ""}
		ch.Spec.Name, ch.Spec.TaskTemplate.ContainerSpec = "web", &swarm.ContainerSpec{Image: image}
		storetest.Do(t, s, p, func(tx *store.Tx) {
			var err error
			if stored := tx.Service("id"); stored == nil {
				err = ch.Create(tx, "id", admit, time.Now())
			} else {
				old := *stored
				if old.PreviousSpec != nil {
					old.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}
				}
				err = ch.Update(tx, &old, admit, time.Now())
			}
			if err != nil {
				t.Errorf("deploy %q: %v", image, err)
			}
		})
	}
	s.View(func(v *store.View) {
		if got := v.Service("id").Spec.TaskTemplate.ContainerSpec.Image; got != "good" {
			t.Errorf("rolled back to the version that %s", got)
		}
	})
}
