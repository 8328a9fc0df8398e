package deploy

import (
	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// firstVersions is the value of label.Files that clients see if a service was rolled back to the first versions of all its files.
const firstVersions = "first"

// ShownTemplate returns the template of a service for clients. It has label.Files if the service was rolled back to earlier data, so
// that a client which sends it back, as "service scale" does, leaves it at that.
func ShownTemplate(v *store.View, s *store.Service) swarm.TaskSpec {
	t := AsSent(s.Spec.TaskTemplate)
	if namesVersions(t) {
		return t
	}
	for id := range store.FileVersionsOf(t) {
		if _, versions := v.Payload(id); versions.Current > 0 {
			return store.WithFileVersions(t, firstVersions)
		}
	}
	return t
}

func namesVersions(t swarm.TaskSpec) bool {
	return t.ContainerSpec != nil && t.ContainerSpec.Labels[label.Files] != ""
}

// chooseVersions chooses the versions of the secrets and configs in want, and returns the new store.Service.FileChanges. old may be nil.
//
//	want                                    versions
//	is a stored spec that returns (exact)   its own
//	has label.Files, with any value         those of old, unless the data has changed since its last update
//	has not, as from a stack file           the current ones
func chooseVersions(v *store.View, want *swarm.ServiceSpec, old *store.Service, exact bool) (changes map[string]uint64, err error) {
	var kept store.FileVersions
	if old != nil && namesVersions(want.TaskTemplate) {
		kept = store.FileVersionsOf(old.Spec.TaskTemplate)
	}
	files := store.FileVersionsOf(want.TaskTemplate)
	for id := range files {
		_, versions := v.Payload(id)
		switch number, keep := kept[id]; {
		case exact && v.Content(id, files[id]) == nil:
			return nil, errdefs.ErrFailedPrecondition.WithMessage("service " + want.Name + ": that version of the secret or config " + id + " no longer exists")
		case exact:
		case keep && old.FileChanges[id] == versions.Changes:
			files[id] = number
		default:
			files[id] = versions.Current
		}
		if versions.Changes > 0 {
			if changes == nil {
				changes = map[string]uint64{}
			}
			changes[id] = versions.Changes
		}
	}
	want.TaskTemplate = store.WithFileVersions(want.TaskTemplate, files.String())
	return changes, nil
}

// OnlyFilesDiffer reports whether the tasks of one spec could stay under the other, except for the data of secrets and configs. With
// label.Reload, they do.
func OnlyFilesDiffer(a, b swarm.ServiceSpec) bool {
	a.TaskTemplate, b.TaskTemplate = store.WithFileVersions(a.TaskTemplate, ""), store.WithFileVersions(b.TaskTemplate, "")
	return sameTasks(&a, &b)
}

// baseOf returns store.Spec.Base for the version that follows the current one of a service.
func baseOf(v *store.View, old *store.Service, want swarm.ServiceSpec) uint64 {
	if current := v.Spec(old.ID, old.SpecVersion); current != nil && OnlyFilesDiffer(old.Spec, want) {
		return current.BaseNumber()
	}
	return 0
}
