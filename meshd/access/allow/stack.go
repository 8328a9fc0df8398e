package allow

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/orchestrator/images/sources"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

// Intent is a deploy that has not been sent yet.
type Intent struct {
	Stack string
	// Services have no secrets and configs, and none of the networks that the deploy creates. Their images may lack a digest.
	Services []swarm.ServiceSpec
	// Builds has the names of the images that the user is going to build, with their tags.
	Builds []string
	// Refused names a service that was refused already.
	Refused string
	Prune   bool
}

// Stack returns one error with all that a deploy lacks. It returns nil if the deploy may pass, which is then checked as ever.
func Stack(v *store.View, u access.User, in Intent) error {
	all, certain := newCheck(v, in.Stack, nil), false
	for _, name := range in.Builds {
		if _, err := stackOfImage(all.v, u, name); err != nil {
			all.refuse("%v", err)
		}
	}
	var next []*store.Service
	for _, spec := range in.Services {
		s, old := &store.Service{Service: swarm.Service{Spec: spec}}, all.v.ServiceByName(spec.Name)
		if old == nil || !all.owns(old) {
			old = nil
		} else {
			s.ID = old.ID
		}
		c := newCheck(v, in.Stack, s)
		changed := spec.Name == in.Refused || slices.Contains(in.Builds, sources.Parse(sources.ImageOf(&spec.TaskTemplate)).Tagged())
		c.intended(old, spec.Name == in.Refused)
		next = append(next, s)
		// What an admin has deployed passes for as long as it stays the same, which only the deploy shows.
		if kept := !c.passed() && !changed && old != nil && !excess(all.v, all.granted, old).passed(); !kept {
			certain = certain || !c.passed()
		} else if len(c.refusals) > 0 {
			continue
		}
		for _, text := range c.refusals {
			all.refuse("%s: %s", spec.Name, text)
		}
		for _, n := range c.needs {
			all.ask(need{spec.Name + ": " + n.text, n.flag, n.value})
		}
	}
	needs := len(all.needs)
	if all.limitsOfAll(next, in.Prune); !certain && len(all.refusals) == 0 && len(all.needs) == needs {
		return nil
	}
	reasons, advice := all.explain()
	text := fmt.Sprintf("stack %s was refused:\n  %s\n%s", in.Stack, strings.Join(reasons, "\n  "), advice)
	return errdefs.ErrPermissionDenied.WithMessage(strings.TrimSpace(text))
}

// intended is Service for a spec of an Intent. It leaves out all that depends on objects which the deploy creates. With exact, it takes
// an image without a digest as one that no registry has.
func (c *check) intended(old *store.Service, exact bool) {
	s := &c.service.Spec
	var networks []swarm.NetworkAttachmentConfig
	for _, a := range s.TaskTemplate.Networks {
		if n := cmp.Or(c.v.Network(a.Target), c.v.NetworkByName(a.Target)); n != nil && !n.Spec.Ingress {
			a.Target = n.ID
		} else if !among(a.Target, network.NetworkHost+" "+network.NetworkBridge+" "+network.NetworkNone) {
			c.refuse("Networks: there is no network %.80q that stacks can share: create it first, or declare it without external", a.Target)
			continue
		}
		networks = append(networks, a)
	}
	container := *containerOf(&s.TaskTemplate)
	s.Labels, container.Labels = maps.Clone(s.Labels), maps.Clone(container.Labels)
	delete(s.Labels, label.VIP)
	delete(container.Labels, label.ContainerName) // meshctl leaves out one that is not allowed
	if !exact {
		container.Image = c.likelyImage(container.Image)
	}
	s.TaskTemplate.Networks, s.TaskTemplate.ContainerSpec = networks, &container
	c.change(old)
	_, hosts := routesOf(s)
	c.hosts(hosts)
}

// likelyImage returns an image with the digest that a deploy would find for it. An unknown one stands for that of a registry.
func (c *check) likelyImage(ref string) string {
	n := sources.Parse(ref)
	if n.Digest != "" || n.Repository == "" || imageID.MatchString(ref) {
		return ref
	}
	for _, s := range c.v.ServicesOf(c.stack) {
		if image := sources.ImageOf(&s.Spec.TaskTemplate); sources.Parse(image).Tagged() == n.Tagged() {
			return image
		}
	}
	unknown := &store.Image{Digest: "sha256:" + strings.Repeat("0", 64)}
	return n.Tagged() + "@" + cmp.Or(sources.Tags(c.v)[n.Tagged()], unknown).Digest
}
