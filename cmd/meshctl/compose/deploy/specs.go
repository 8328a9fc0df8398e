package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/publish"
	"github.com/meshd/meshd/orchestrator/label/stopped"
)

// translate returns the specs of the chosen services.
func (d *facts) translate() (translate.Result, error) {
	stack, err := d.convert(d.loaded)
	if err != nil {
		return stack, err
	}
	for _, name := range slices.Sorted(maps.Keys(stack.Services)) {
		if err := d.complete(&stack, name); err != nil {
			return stack, fmt.Errorf("service %s: %w", name, err)
		}
	}
	for name, spec := range d.deployed {
		if d.beside && !isScaledToZero(spec) && !slices.Contains(d.Services, name) {
			for _, f := range stacks.FilesOf(spec.TaskTemplate.ContainerSpec) {
				delete(stack.Objects, f.Object)
			}
		}
	}
	return stack, nil
}

// convert is the part of translate that also works while facts are missing.
func (d *facts) convert(p *types.Project) (translate.Result, error) {
	p = p.WithServicesDisabled()
	for name, s := range p.Services {
		p.Services[name] = d.prepare(s)
	}
	stack, err := translate.Project(p, d.written.ServiceNames(), d.Facts)
	specs.Pin(stack.Specs, d.pinned)
	return stack, err
}

// prepare applies the flags to a service, and removes the keys to which Up itself gives an effect.
func (d *facts) prepare(s types.ServiceConfig) types.ServiceConfig {
	if n, scaled := d.Scale[s.Name]; scaled || slices.Contains(d.Idle, s.Name) {
		s.SetScale(n)
	} else if old := d.deployed[s.Name]; keepsScale(s, old) {
		s.SetScale(int(max(stopped.Replicas(&old), 1)))
	}
	for i, port := range s.Ports { // Compose takes any one port of a range
		s.Ports[i].Published, _, _ = strings.Cut(port.Published, "-")
	}
	switch s.PullPolicy {
	case types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyNever, types.PullPolicyBuild:
		s.PullPolicy = ""
	}
	return s
}

// keepsScale reports whether a service names no number of replicas, and has one from an earlier command. Its volumes and files
// depend on it.
func keepsScale(s types.ServiceConfig, old swarm.ServiceSpec) bool {
	deploy := cmp.Or(s.Deploy, &types.DeployConfig{})
	replicated := old.Mode.Replicated != nil && cmp.Or(deploy.Mode, "replicated") == "replicated"
	return replicated && s.Scale == nil && deploy.Replicas == nil && old.Labels[label.Scale] == "" && stopped.Replicas(&old) != 1
}

// complete gives a service its image and its node, and decides whether its tasks are replaced.
func (d *facts) complete(stack *translate.Result, name string) error {
	s, old, image := stack.Services[name], d.deployed[name], d.Images[name]
	if err := translate.CheckUpdate(old, s.ServiceSpec); err != nil {
		return err
	}
	forced := d.ForceRecreate && (len(d.Services) == 0 || slices.Contains(d.Services, name))
	replaced := d.Node != "" && !d.beside && slices.Contains(d.here.Replaced, name)
	s.Recreate = old.Name != "" && (forced || rebinds(old, s.ServiceSpec))
	s.Restart = old.Name != "" && (replaced || slices.Contains(d.stopped, name))
	c := s.TaskTemplate.ContainerSpec
	c.Image = image.Ref
	keepFormerConstraint(old.TaskTemplate.Placement, s.TaskTemplate.Placement)
	if hasNetAdmin(c) && c.Labels[label.Eth0] == "" && (old.Name == "" || d.deployedContainer(name).Labels[label.Eth0] != "") {
		c.Labels[label.Eth0] = label.Eth0Ingress // a service that was deployed without it keeps the names of its interfaces
	}
	if d.restricted && d.claimsName(name) { // it stays a DNS name
		delete(c.Labels, label.ContainerName)
	}
	if slices.Contains(d.undescribed, name) {
		image.Ref = "" // the next deploy asks again
	}
	text, err := json.Marshal(image)
	s.Labels[label.ImageFacts] = string(text)
	return cmp.Or(err, d.place(stack, name))
}

// formerConstraint is in the stored specs of services with executable files that were deployed up to release 0.7. All nodes meet it.
var formerConstraint = "engine.labels." + label.Capability + "!=2"

// keepFormerConstraint keeps formerConstraint at its position, because a changed spec can replace the tasks of a service.
func keepFormerConstraint(old, next *swarm.Placement) {
	if old == nil || slices.Contains(next.Constraints, formerConstraint) {
		return
	}
	if i := slices.Index(old.Constraints, formerConstraint); i >= 0 {
		next.Constraints = slices.Insert(next.Constraints, min(i, len(next.Constraints)), formerConstraint)
	}
}

// hasNetAdmin reports whether a container may set up its own routes and firewall. Such programs assume that eth0 leads outside.
func hasNetAdmin(c *swarm.ContainerSpec) bool {
	return slices.ContainsFunc(c.CapabilityAdd, func(name string) bool {
		return strings.EqualFold(name, "ALL") || strings.HasSuffix(strings.ToUpper(name), "NET_ADMIN")
	})
}

// claimsName reports whether a service gets a container_name that only an admin may claim for "docker exec".
func (d *facts) claimsName(service string) bool {
	name, old := d.written.Services[service].ContainerName, d.deployedContainer(service)
	return name != "" && name != old.Labels[label.ContainerName] && !strings.HasPrefix(name+"-", d.written.Name+"-")
}

// rebinds reports whether a service in place gets other ports in mode host, or other addresses for them. The engine needs a new
// container for that.
func rebinds(old, next swarm.ServiceSpec) bool {
	return next.Labels[label.InPlace] != "" && slices.ContainsFunc(next.EndpointSpec.Ports, func(p swarm.PortConfig) bool {
		was, _ := publish.List(old.Labels, p.PublishedPort)
		is, _ := publish.List(next.Labels, p.PublishedPort)
		return p.PublishMode == swarm.PortConfigPublishModeHost && (was != is || is != "" && !slices.Contains(old.EndpointSpec.Ports, p))
	})
}
