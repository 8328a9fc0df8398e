package services

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/engine"
	"github.com/meshd/meshd/meshd/api/pinning"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/store"
)

// stackImage is the label in which "stack deploy" records the image as the file names it.
const stackImage = "com.docker.stack.image"

// failedLookup returns why a client has just failed to get the digest for a spec, or nil. The request itself does not tell this from a
// client that wants no digest.
func (h *Handlers) failedLookup(s *swarm.ServiceSpec) *engine.FailedLookup {
	if c := s.TaskTemplate.ContainerSpec; c != nil && !strings.Contains(c.Image, "@") {
		return h.Engine.FailedLookup(c.Image)
	}
	return nil
}

// keepImage returns want with the digest and the platforms of old, if "stack deploy" names the same image and could not ask the registry.
// Otherwise an unchanged stack would lose its tasks, at a time when new ones cannot get their image.
//
// The digest does not stay if the registry has rejected the client, because nodes may get a newer image with the service's stored credentials.
// Neither does it for "service update --image", which asks for a newer image, and differs in that it sends the platforms back.
func keepImage(want, old swarm.ServiceSpec, failed *engine.FailedLookup) swarm.ServiceSpec {
	next, before := &want.TaskTemplate, old.TaskTemplate
	var placement swarm.Placement
	if next.Placement != nil {
		placement = *next.Placement
	}
	if want.Labels[stackImage] == "" || len(placement.Platforms) > 0 || next.ContainerSpec == nil || before.ContainerSpec == nil {
		return want
	}
	container := *next.ContainerSpec
	name, _, pinned := strings.Cut(before.ContainerSpec.Image, "@")
	if container.Image == name && failed != nil && !failed.Rejected {
		container.Image = before.ContainerSpec.Image
	}
	next.ContainerSpec = &container // a copy, because the transaction may be repeated
	if pinned && container.Image == before.ContainerSpec.Image && before.Placement != nil {
		placement.Platforms = before.Placement.Platforms
		next.Placement = &placement
	}
	return want
}

// borrowImage gives a new service the digest that another one has for the same tag, if the registry could not be asked. Its nodes can then
// fetch the image from each other.
func borrowImage(v *store.View, want *swarm.ServiceSpec, failed *engine.FailedLookup) {
	if failed == nil || failed.Rejected {
		return
	}
	next := &want.TaskTemplate
	other := pinning.FromRegistry(v, sources.Parse(next.ContainerSpec.Image))
	if other == nil {
		return
	}
	next.ContainerSpec.Image = other.Spec.TaskTemplate.ContainerSpec.Image
	if p := other.Spec.TaskTemplate.Placement; p != nil {
		next.Placement = cmp.Or(next.Placement, &swarm.Placement{})
		if len(next.Placement.Platforms) == 0 {
			next.Placement.Platforms = p.Platforms
		}
	}
}

// localImage says that no registry has the image of a service, and names the reachable nodes that keep it.
type localImage struct{ KeptOn []string }

// localImageOf returns nil for a service whose image is not pinned, or is from a registry.
func localImageOf(v *store.View, s *store.Service) *localImage {
	o := v.Image(sources.Parse(sources.ImageOf(&s.Spec.TaskTemplate)).Key())
	if o == nil {
		return nil
	}
	out := &localImage{KeptOn: []string{}}
	for _, id := range sources.Available(v, o) {
		out.KeptOn = append(out.KeptOn, v.Node(id).Hostname())
	}
	slices.Sort(out.KeptOn)
	return out
}

// imageWarnings says why the client got no digest, and what the service with the stored spec s runs instead.
func imageWarnings(s *swarm.ServiceSpec, failed *engine.FailedLookup) []string {
	if failed == nil {
		return nil
	}
	name, digest, kept := strings.Cut(s.TaskTemplate.ContainerSpec.Image, "@")
	if kept {
		return []string{fmt.Sprintf("service %s keeps its image %s, which may be outdated, because the lookup of %s failed: %s", s.Name, digest, name, failed.Reason)}
	}
	return []string{fmt.Sprintf("nodes that cannot pull %s use their local image, which may be outdated; the lookup failed: %s", name, failed.Reason)}
}
