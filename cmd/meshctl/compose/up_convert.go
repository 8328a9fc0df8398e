package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/images"
	"github.com/meshd/meshd/orchestrator/label"
)

// convert fills the stack with the chosen services, and returns their project. It translates all active services, because one may change
// another, and a service must not depend on which others are deployed with it.
func (d *projectDeploy) convert(r *stackConfig, p *types.Project) (*types.Project, error) {
	for name, s := range p.Services {
		p.Services[name] = d.prepare(s)
	}
	result, err := translate.Project(p)
	if err != nil {
		return nil, err
	}
	all := p.AllServices()
	if p, err = p.WithSelectedServices(d.written.ServiceNames(), types.IgnoreDependencies); err != nil {
		return nil, err
	}
	p = withoutUnused(p)
	if err := r.fill(p); err != nil {
		return nil, err
	}
	for name, s := range p.Services {
		r.alsoAdd(name, func(spec *swarm.ServiceSpec) { keepEmptyVariables(s, spec.TaskTemplate.ContainerSpec) })
		r.alsoAdd(name, result.Specs[name])
		for _, other := range all {
			if other.DependsOn[name].Condition == types.ServiceConditionCompletedSuccessfully {
				runOnce(mapAt(r.config, "services", name))
			}
		}
	}
	for _, note := range result.Notes {
		if !slices.ContainsFunc(p.DisabledServiceNames(), func(name string) bool { return strings.HasPrefix(note.Path+".", "services."+name+".") }) {
			r.notes = append(r.notes, note.Path+": "+note.Text)
		}
	}
	return p, nil
}

// withoutUnused drops the objects that no service needs. The labels of a route may name secrets that no task mounts.
func withoutUnused(p *types.Project) *types.Project {
	out := p.WithoutUnnecessaryResources()
	for _, s := range p.Services {
		for key, value := range cmp.Or(s.Deploy, &types.DeployConfig{}).Labels {
			for name, secret := range p.Secrets {
				if strings.HasPrefix(key, label.HTTP+".") && (strings.Contains(value, name) || strings.Contains(value, cmp.Or(secret.Name, name))) {
					out.Secrets[name] = secret
				}
			}
		}
	}
	return out
}

// prepare applies the flags to a service, and removes the keys to which Up itself gives an effect.
func (d *projectDeploy) prepare(s types.ServiceConfig) types.ServiceConfig {
	if n, scaled := d.Scale[s.Name]; scaled || slices.Contains(d.Idle, s.Name) {
		s.SetScale(n)
	}
	for i, port := range s.Ports { // Compose takes any one port of a range
		s.Ports[i].Published, _, _ = strings.Cut(port.Published, "-")
	}
	s.Profiles = nil
	if slices.Contains([]string{types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyBuild}, s.PullPolicy) {
		s.PullPolicy = ""
	}
	return s
}

// alsoAdd extends the additions of a service by a function, which may be nil.
func (r *stackConfig) alsoAdd(service string, add func(*swarm.ServiceSpec)) {
	if first := r.additions.services[service]; add != nil {
		r.additions.services[service] = func(spec *swarm.ServiceSpec) { first(spec); add(spec) }
	}
}

// keepEmptyVariables restores the empty variables, which Docker's loader fills from the environment of this process.
func keepEmptyVariables(s types.ServiceConfig, c *swarm.ContainerSpec) {
	for i, entry := range c.Env {
		if name, _, _ := strings.Cut(entry, "="); s.Environment[name] != nil && *s.Environment[name] == "" {
			c.Env[i] = name + "="
		}
	}
}

// planBuilds takes the build sections out of the stack. As in Compose, an image that exists is built again only on request.
func (d *projectDeploy) planBuilds(cli command.Cli, r *stackConfig, p *types.Project) (*stackBuild, error) {
	b, existing := &stackBuild{cli: cli, stack: r, quiet: d.Quiet, dryRun: d.DryRun}, map[string]string{}
	var wanted []string
	for _, name := range slices.Sorted(slices.Values(p.ServicesWithBuild())) {
		service, image := mapAt(r.config, "services", name), cmp.Or(p.Services[name].Image, r.defaultImage(name))
		delete(service, "build")
		service["image"] = image
		tagged, _ := images.Tagged(image) // the build reports an invalid name
		switch running := d.deployed[name].TaskTemplate.ContainerSpec; {
		case d.Build, !d.NoBuild && d.written.Services[name].PullPolicy == types.PullPolicyBuild:
			wanted = append(wanted, name)
		case p.Services[name].Image != "" && cmp.Or(d.Pull, d.written.Services[name].PullPolicy) == types.PullPolicyAlways:
		case running != nil && strings.HasPrefix(running.Image, tagged+"@"):
			existing[tagged], b.skipped = running.Image, append(b.skipped, name)
		case !d.NoBuild:
			wanted = append(wanted, name)
		case p.Services[name].Image == "":
			return nil, fmt.Errorf("services.%s.build: the image has not been built yet; leave out --no-build", name)
		}
	}
	planned, err := r.planBuildsOf(p, wanted)
	for _, one := range planned {
		if existing[one.name] == "" || slices.ContainsFunc(wanted, func(name string) bool {
			return r.imageOf(name) == one.name || slices.Contains(basesOf(p.Services[name]), one.service)
		}) {
			b.builds = append(b.builds, one)
			delete(existing, one.name)
		}
	}
	b.skipped = slices.DeleteFunc(b.skipped, func(name string) bool { return d.NoBuild || existing[r.imageOf(name)] == "" })
	r.pinImages(existing)
	return b, err
}
