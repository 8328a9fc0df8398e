// Package translate rewrites a Compose project into a stack with the same effect. It reports each key that has another effect or none.
//
// This package is internal to meshd. Other modules should not import it.
package translate

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"
)

// Note tells the user how a key differs from Compose.
type Note struct {
	// Path names the key, as in services.web.volumes.0.
	Path string
	Text string
}

// Result contains what does not fit into the project.
type Result struct {
	Notes []Note
	// Specs complete the specs of the services, after all other conversions.
	Specs map[string]func(*swarm.ServiceSpec)
}

// project is a project during its translation.
type project struct {
	*types.Project
	notes []Note
	errs  []error
	// directories has the names of the volumes that stand for directories of this machine, by absolute path.
	directories map[string]string
	// writable lists those of them that a service mounts without :ro.
	writable []string
}

// service is a service during its translation.
type service struct {
	types.ServiceConfig
	p       *project
	changes []func(*swarm.ContainerSpec)
	// files and bytes count what travels with the service.
	files, bytes int
	// programs is set if one of these files can be executed.
	programs bool
}

// Project rewrites a project in place. Its paths must be absolute, and its environment resolved. The error joins all reasons to refuse
// the project, each of which begins with the path of a key.
func Project(loaded *types.Project) (Result, error) {
	p := &project{Project: loaded}
	p.trimHooks()
	p.judgeKeys()
	p.each((*service).restart)
	p.inheritVolumes()
	p.findDirectories()
	p.networkModes()
	p.aliases()
	p.networks()
	specs := map[string]func(*swarm.ServiceSpec){}
	p.each(func(s *service) {
		s.fileObjects()
		s.mounts()
		if s.programs { // after the mounts, which look for the project's own constraints
			s.deploy().Placement.Constraints = append(s.deploy().Placement.Constraints, runsPrograms)
		}
		s.addresses()
		s.privileges()
		s.process()
		s.resources()
		s.security()
		s.traefik()
		specs[s.Name] = func(spec *swarm.ServiceSpec) {
			sortFiles(spec.TaskTemplate.ContainerSpec)
			for _, change := range s.changes {
				change(spec.TaskTemplate.ContainerSpec)
			}
		}
	})
	return Result{Notes: p.notes, Specs: specs}, errors.Join(p.errs...)
}

// each lets a function change the services, in the order of their names.
func (p *project) each(change func(*service)) {
	for _, name := range sorted(p.Services) {
		s := &service{ServiceConfig: p.Services[name], p: p}
		change(s)
		p.Services[name] = s.ServiceConfig
	}
}

func (p *project) note(path, format string, args ...any) {
	p.notes = append(p.notes, Note{path, fmt.Sprintf(format, args...)})
}

func (p *project) refuse(path, format string, args ...any) {
	p.errs = append(p.errs, fmt.Errorf("%s: %s", path, fmt.Sprintf(format, args...)))
}

func (s *service) note(key, format string, args ...any) {
	s.p.note("services."+s.Name+"."+key, format, args...)
}

func (s *service) refuse(key, format string, args ...any) {
	s.p.refuse("services."+s.Name+"."+key, format, args...)
}

// deploy returns the section deploy, and creates it if necessary.
func (s *service) deploy() *types.DeployConfig {
	if s.Deploy == nil {
		s.Deploy = &types.DeployConfig{}
	}
	return s.Deploy
}

// single reports whether the service has at most one task.
func (s *service) single() bool {
	return s.GetScale() <= 1 && (s.deploy().Mode == "" || s.Deploy.Mode == "replicated")
}

// add adds an entry to a map that may be nil. An existing entry stays.
func add[M ~map[string]V, V any](m *M, key string, value V) {
	if *m == nil {
		*m = M{}
	}
	if _, found := (*m)[key]; !found {
		(*m)[key] = value
	}
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
