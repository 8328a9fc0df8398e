package translate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/cmd/meshctl/compose/specs"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/orchestrator/label"
)

// Result is a translated project.
type Result struct {
	stacks.Specs
	// Project has all active services, with the keys that a stack has.
	Project *types.Project
	Notes   []Note
	// Missing lists the directories that have to be created for a project in place.
	Missing []string
}

// Note adds a note about a service.
func (r *Result) Note(service, format string, args ...any) {
	r.Notes = append(r.Notes, Note{"services." + service, fmt.Sprintf(format, args...)})
}

// Project returns the specs of the chosen services. The project's paths must be absolute, and its environment resolved. The error joins
// all reasons to refuse the project, each of which begins with the path of a key.
//
// It looks at all active services, because one may change another, and a spec must not depend on which others are deployed with it.
func Project(loaded *types.Project, chosen []string, known Facts) (Result, error) {
	p := &project{Project: loaded.WithServicesDisabled(), known: known, disk: known.Disk} // a deep copy
	services, err := p.rewrite()
	if err != nil {
		return Result{}, err
	}
	selected, err := p.WithSelectedServices(chosen, types.IgnoreDependencies)
	if err != nil {
		return Result{}, err
	}
	stack, err := specs.FromProject(withoutUnused(selected))
	if err != nil {
		return Result{}, err
	}
	stack.DropBuildSecrets(selected)
	for _, other := range p.written {
		for name, d := range other.DependsOn {
			if s := stack.Services[name]; s != nil && d.Condition == types.ServiceConditionCompletedSuccessfully {
				s.RunOnce()
			}
		}
	}
	converted, err := stack.Convert(p.Name, known.Disk.ReadFile)
	for name, s := range converted.Services {
		services[name].finish(s)
	}
	for name := range selected.DisabledServices {
		p.notes = slices.DeleteFunc(p.notes, func(n Note) bool { return strings.HasPrefix(n.Path+".", "services."+name+".") })
	}
	return Result{Specs: converted, Project: p.Project, Notes: append(p.notes, WithoutEffect(stack.Ignored)...), Missing: p.missing}, err
}

// finish adds what no key of a stack can express.
func (s *service) finish(spec *stacks.Service) {
	s.rename(&spec.ServiceSpec)
	c := spec.TaskTemplate.ContainerSpec
	c.Privileges.SELinuxContext = s.selinux
	for i, m := range c.Mounts {
		if slices.Contains(s.created, m.Target) {
			c.Mounts[i].BindOptions = cmp.Or(m.BindOptions, &mount.BindOptions{})
			c.Mounts[i].BindOptions.CreateMountpoint = true
		}
	}
	s.trustHealth(&spec.ServiceSpec)
	if s.p.known.Node != "" {
		spec.BoundOnHost = false // the node passes these addresses on to its engine
	}
}

// rename replaces the names of a service and its dependencies that the cluster would refuse. Its aliases keep the written name.
func (s *service) rename(spec *swarm.ServiceSpec) {
	spec.Name = stacks.ServiceName(s.p.Name, s.Name)
	entries := strings.Split(spec.Labels[label.After], ",")
	for i, entry := range entries {
		name, _, _ := strings.Cut(entry, ":")
		if full := stacks.ServiceName(s.p.Name, name); s.DependsOn[name].Condition != "" && full != s.p.Name+"_"+name {
			entries[i] = full + entry[len(name):]
			spec.Labels[label.After] = strings.Join(entries, ",")
		}
	}
}

// WithoutEffect returns the notes about ignored keys.
func WithoutEffect(keys []specs.Key) (notes []Note) {
	for _, key := range keys {
		notes = append(notes, Note{key.Path, "it has no effect in a cluster"})
	}
	return notes
}

// withoutUnused drops the objects that no service needs. The labels of a route may name secrets that no task mounts.
func withoutUnused(p *types.Project) *types.Project {
	out := p.WithoutUnnecessaryResources()
	for _, s := range p.Services {
		for key, value := range cmp.Or(s.Deploy, &types.DeployConfig{}).Labels {
			for name, secret := range p.Secrets {
				if strings.HasPrefix(key, label.HTTP+".") &&
					(strings.Contains(value, name) || strings.Contains(value, cmp.Or(secret.Name, name))) {
					out.Secrets[name] = secret
				}
			}
		}
	}
	return out
}
