package store

import (
	"maps"
	"path"
	"strings"
)

// ServiceIndex finds services by values that another package derives from them. A transaction that uses it neither reads all services, nor
// conflicts with changes of others.
type ServiceIndex struct {
	prefix string
	of     func(*Service) []string
}

// serviceIndexes does not change after all packages were initialized.
var serviceIndexes []ServiceIndex

// IndexServices declares an index. Call it only to initialize a variable of a package. The name must be unique, and of must be a pure
// function.
func IndexServices(name string, of func(*Service) []string) ServiceIndex {
	ix := ServiceIndex{name + " ", of}
	serviceIndexes = append(serviceIndexes, ix)
	return ix
}

// Find returns the services that have one of the values, sorted by ID.
func (ix ServiceIndex) Find(v *View, values ...string) []*Service {
	found := map[string]*Service{}
	for _, value := range values {
		for s := range serviceTable.in(v).each(serviceByDerived, ix.prefix+value) {
			found[s.ID] = s
		}
	}
	return sorted(found)
}

func derivedOf(s *Service) (out []string) {
	for _, ix := range serviceIndexes {
		for _, value := range ix.of(s) {
			out = append(out, ix.prefix+value)
		}
	}
	return out
}

// anySource stands for the source of a mount that is a template.
const anySource = "{{"

// ServicesMounting returns the services of which a stored version may mount one of the volumes or paths, sorted by ID.
func (v *View) ServicesMounting(sources ...string) []*Service {
	found := map[string]*Service{}
	for _, source := range append([]string{anySource}, sources...) {
		for spec := range specTable.in(v).each(specByMount, path.Clean(source)) {
			found[spec.ServiceID] = v.Service(spec.ServiceID)
		}
	}
	maps.DeleteFunc(found, func(_ string, s *Service) bool { return s == nil })
	return sorted(found)
}

func mountsOf(s *Spec) (sources []string) {
	if c := s.Template.ContainerSpec; c != nil {
		for _, m := range c.Mounts {
			if strings.Contains(m.Source, anySource) {
				m.Source = anySource
			}
			sources = append(sources, path.Clean(m.Source))
		}
	}
	return sources
}

// ServiceCount returns the number of services.
func (v *View) ServiceCount() int { return len(serviceTable.in(v).unscoped().rows) }
