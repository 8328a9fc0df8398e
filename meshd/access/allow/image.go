package allow

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/images/registries"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/store"
)

// imageID matches what an engine may take for the beginning of an ID.
var imageID = regexp.MustCompile(`^(sha256:)?[0-9a-f]+$`)

// Image returns an error unless a stack may run an image. Nodes share their images and ask no registry for one that they have, so an
// image needs a grant if the cluster shows any sign that it is not public.
func Image(v *store.View, stack, ref string) error {
	v = v.Whole()
	n := sources.Parse(ref)
	switch {
	case HasAllImages(v, stack) || stackRuns(v, stack, func(image string) bool { return image == ref }):
		return nil
	case n.Repository == "" || n.Repository == "sha256" || imageID.MatchString(ref):
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("image %.100q: only admins may use the ID of an image; use NAME:TAG", ref))
	case hasImages(v, stack, n.Repository):
		if v.Image(n.Key()) != nil {
			return nil
		}
	case isStackImage(n.Repository):
		return imageRefusal(stack, n, "its name is not one of this stack's")
	case hasHelper(v, n.Repository):
		return imageRefusal(stack, n, "the cluster has a credential helper for its registry")
	}
	if isPrivate(v, stack, n) {
		return imageRefusal(stack, n, "the cluster has it as a local image, or through another login")
	}
	return nil
}

// storedLogin returns an error if a service would pull from another repository with the login that it has. That may be an admin's.
func storedLogin(v *store.View, stack, serviceID, ref string) error {
	n, old := sources.Parse(ref), v.Service(serviceID)
	if old == nil || serviceRuns(old, inRepository(n.Repository)) || hasImages(v, stack, n.Repository) {
		return nil
	}
	for _, version := range v.SpecsOf(serviceID) {
		image := sources.ImageOf(&version.Template)
		if hasLogin(version, n.Repository) && registries.Of(image) == registries.Of(ref) && sources.Parse(image).Repository != n.Repository {
			return imageRefusal(stack, n, "the service has a stored login for another image of that registry")
		}
	}
	return nil
}

func imageRefusal(stack string, n sources.Name, reason string) error {
	return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf(
		"stack %[1]s may not use the image %[2]s, because %[3]s. An admin grants that with: meshctl access grant %[1]s --image %[2]s", stack, n.Repository, reason))
}

// isPrivate reports whether a name may lead to a local image or to one that a login has pulled, neither of which is for the stack. Nodes
// find a digest under any name.
func isPrivate(v *store.View, stack string, n sources.Name) bool {
	for _, o := range v.Images() {
		if (o.Digest == n.Digest || n.Digest == "" && o.Repository == n.Repository) && !hasImages(v, stack, o.Repository) {
			return true
		}
	}
	for _, s := range v.Services() {
		for _, version := range v.SpecsOf(s.ID) {
			image := sources.ImageOf(&version.Template)
			sameDigest := n.Digest != "" && strings.HasSuffix(image, n.Digest)
			if s.Stack() == stack || !sameDigest && !strings.Contains(image, n.Repository) {
				continue
			}
			other := sources.Parse(image).Repository
			if (sameDigest || other == n.Repository) && (hasLogin(version, other) || hasHelper(v, other)) && !hasImages(v, stack, other) &&
				!stackRuns(v, stack, inRepository(other)) { // a login of others must not take a public image away
				return true
			}
		}
	}
	return false
}

// mayNeedLogin is false for the official images of Docker Hub.
func mayNeedLogin(repository string) bool { return strings.Contains(repository, "/") }

// hasLogin reports whether a spec has credentials. Clients also send empty ones.
func hasLogin(s *store.Spec, repository string) bool {
	auth, err := authconfig.Decode(s.RegistryAuth)
	return mayNeedLogin(repository) && (err != nil || auth.Password+auth.Auth+auth.IdentityToken+auth.RegistryToken != "")
}

func hasHelper(v *store.View, repository string) bool {
	registry := strings.ToLower(registries.Of(repository))
	return mayNeedLogin(repository) && slices.ContainsFunc(v.Nodes(), func(n *store.Node) bool {
		return n.Spec.Role == swarm.NodeRoleManager && slices.Contains(strings.Split(n.Description.Engine.Labels[label.CredentialHelpers], ","), registry)
	})
}

func stackRuns(v *store.View, stack string, match func(image string) bool) bool {
	return slices.ContainsFunc(v.Services(), func(s *store.Service) bool { return s.Stack() == stack && serviceRuns(s, match) })
}

func serviceRuns(s *store.Service, match func(image string) bool) bool {
	return match(sources.ImageOf(&s.Spec.TaskTemplate)) || slices.ContainsFunc(order.Hooks(s), func(h order.Hook) bool { return match(h.Image) })
}

func inRepository(repository string) func(image string) bool {
	return func(image string) bool {
		return strings.Contains(image, repository) && sources.Parse(image).Repository == repository
	}
}
