package allow

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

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
	c := newCheck(v, stack, nil)
	c.mayRun(ref)
	return c.result("stack " + stack)
}

func (c *check) mayRun(ref string) {
	v, stack, n := c.v, c.stack, sources.Parse(ref)
	switch own := hasImages(v, stack, n.Repository); {
	case HasAllImages(v, stack) || stackRuns(v, stack, func(image string) bool { return image == ref }):
	case n.Repository == "" || n.Repository == "sha256" || imageID.MatchString(ref):
		c.refuse("Image: %.100q may be the ID of an image: use NAME:TAG", ref)
	case own && v.Image(n.Key()) != nil:
	case !own && isStackImage(n.Repository):
		c.ungrantedImage(n, "its name is not one of this stack's")
	case !own && hasHelper(v, n.Repository):
		c.ungrantedImage(n, "the cluster has a credential helper for its registry")
	case !isPrivate(v, stack, n):
	case own: // a grant of this name would change nothing
		c.refuse("Image: the digest of %s is that of a private image with another name: use that name", n.Repository)
	default:
		c.ungrantedImage(n, "the cluster has it as a local image, or through another login")
	}
}

// storedLogin refuses an image that a service would pull from another repository with the login that it has. That may be an admin's.
func (c *check) storedLogin(ref string) {
	n, old := sources.Parse(ref), c.v.Service(c.service.ID)
	if old == nil || serviceRuns(old, inRepository(n.Repository)) || hasImages(c.v, c.stack, n.Repository) {
		return
	}
	for _, version := range c.v.SpecsOf(old.ID) {
		image := sources.ImageOf(&version.Template)
		if hasLogin(version, n.Repository) && registries.Of(image) == registries.Of(ref) && sources.Parse(image).Repository != n.Repository {
			c.ungrantedImage(n, "the service has a stored login for another image of that registry")
		}
	}
}

func (c *check) ungrantedImage(n sources.Name, reason string) {
	c.ask(need{fmt.Sprintf("Image: image %q is not granted, and %s", n.Repository, reason), "image", n.Repository})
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
