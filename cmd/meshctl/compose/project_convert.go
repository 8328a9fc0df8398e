package compose

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/orchestrator/label"
)

// fillProject fills the stack with the chosen services of a translated project, and returns their project.
func (r *stackConfig) fillProject(p *types.Project, result translate.Result, chosen []string) (*types.Project, error) {
	all := p.AllServices()
	p, err := p.WithSelectedServices(chosen, types.IgnoreDependencies)
	if err != nil {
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

// planProjectBuilds takes the build sections out of the stack.
func (r *stackConfig) planProjectBuilds(cli command.Cli, p *types.Project, o StackOptions) (*stackBuild, error) {
	b, wanted, existing := &stackBuild{cli: cli, stack: r, quiet: o.Quiet}, o.Build, maps.Clone(o.Existing)
	buildable := slices.Sorted(slices.Values(p.ServicesWithBuild()))
	for _, name := range buildable {
		service := mapAt(r.config, "services", name)
		delete(service, "build")
		service["image"] = cmp.Or(p.Services[name].Image, r.defaultImage(name))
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
	b.skipped = slices.DeleteFunc(buildable, func(name string) bool { return o.NoBuild || o.Quiet || existing[r.imageOf(name)] == "" })
	r.pinImages(existing)
	return b, err
}
