// Package specs converts a loaded Compose file into the specs of a stack. It does no I/O.
//
// FromConfig takes the result of Docker's loader, and FromProject takes the result of compose-go. Convert lets Docker's library convert the
// keys of format 3.x, so that they mean the same as for "docker stack". It then adds the other keys.
package specs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	dockertypes "github.com/docker/cli/cli/compose/types"
)

// Stack is a stack before its conversion.
type Stack struct {
	// Config has the keys of format 3.x.
	Config *dockertypes.Config
	// Services point into Config. They are listed by their keys in the file.
	Services map[string]*Service
	Ignored  []Key
	// project has the other keys.
	project *types.Project
}

// Service is a service of a Stack.
type Service struct {
	*dockertypes.ServiceConfig
	// Built is set if it has a build section.
	Built       bool
	boundOnHost bool
}

// Key is a key of a file, such as services.web.ports.0.name. Its short form is ports.name.
type Key struct{ Path, Short string }

// ServiceKey returns a key of a service.
func ServiceKey(service, key string) Key { return Key{"services." + service + "." + key, key} }

func (s *Stack) ignore(service, key string) { s.Ignored = append(s.Ignored, ServiceKey(service, key)) }

// AddressMode precedes the address in the mode of a port for FromConfig, because Docker's loader has no field for it.
const AddressMode = "ingress on "

// FromConfig returns the stack that Docker's loader has read.
func FromConfig(config *dockertypes.Config) (*Stack, error) {
	s := &Stack{Config: config, project: &types.Project{}}
	for _, service := range s.index() {
		addresses := make([]string, len(service.Ports))
		for i, port := range service.Ports {
			if address, found := strings.CutPrefix(port.Mode, AddressMode); found {
				addresses[i], service.Ports[i].Mode = address, "ingress"
			}
		}
		if err := service.restrictPorts(addresses); err != nil {
			return nil, err
		}
		service.removeDuplicates()
	}
	return s, nil
}

// FromProject returns the stack that compose-go has read. Its paths must be absolute, and its environment resolved.
func FromProject(p *types.Project) (*Stack, error) {
	s := &Stack{project: p}
	if err := s.copyProject(); err != nil {
		return nil, err
	}
	for _, service := range s.index() {
		written := p.Services[service.Name]
		service.Built, service.Extras = written.Build != nil, written.Extensions
		service.moveToDeploy(written)
		var addresses []string
		for _, port := range written.Ports {
			addresses = append(addresses, port.HostIP)
		}
		s.addConditions(written)
		if err := cmp.Or(s.addHooks(written), service.restrictPorts(addresses)); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// index fills Services, and returns them in the order of their names.
func (s *Stack) index() (all []*Service) {
	slices.SortFunc(s.Config.Services, func(a, b dockertypes.ServiceConfig) int { return cmp.Compare(a.Name, b.Name) })
	s.Services = map[string]*Service{}
	for i := range s.Config.Services {
		all = append(all, &Service{ServiceConfig: &s.Config.Services[i]})
		s.Services[all[i].Name] = all[i]
	}
	return all
}

// moveToDeploy sets the keys that format 3.x has only below deploy, unless they are set there.
func (s *Service) moveToDeploy(written types.ServiceConfig) {
	if written.Scale != nil && s.Deploy.Replicas == nil {
		s.Deploy.Replicas = new(uint64(*written.Scale))
	}
	r := &s.Deploy.Resources
	if written.CPUS != 0 || written.MemLimit != 0 || written.PidsLimit != 0 {
		r.Limits = cmp.Or(r.Limits, &dockertypes.ResourceLimit{})
		r.Limits.MemoryBytes = cmp.Or(r.Limits.MemoryBytes, dockertypes.UnitBytes(written.MemLimit))
		r.Limits.Pids = cmp.Or(r.Limits.Pids, written.PidsLimit)
	}
	if written.CPUS != 0 {
		r.Limits.NanoCPUs = cmp.Or(r.Limits.NanoCPUs, fmt.Sprint(written.CPUS))
	}
	if written.MemReservation != 0 {
		r.Reservations = cmp.Or(r.Reservations, &dockertypes.Resource{})
		r.Reservations.MemoryBytes = cmp.Or(r.Reservations.MemoryBytes, dockertypes.UnitBytes(written.MemReservation))
	}
}

// removeDuplicates removes the repeated items of lists that Docker's loader has joined from several files.
func (s *Service) removeDuplicates() {
	lists := []*[]string{
		&s.CapAdd, &s.CapDrop, &s.DependsOn, &s.Devices, &s.ExternalLinks, &s.Links, &s.SecurityOpt, (*[]string)(&s.DNS),
		(*[]string)(&s.DNSSearch), (*[]string)(&s.EnvFile), (*[]string)(&s.Expose), (*[]string)(&s.ExtraHosts),
	}
	for _, n := range s.Networks {
		if n != nil {
			lists = append(lists, &n.Aliases)
		}
	}
	for _, list := range lists {
		seen := map[string]int{}
		*list = slices.DeleteFunc(*list, func(item string) bool {
			seen[item]++
			return seen[item] > 1
		})
	}
}

func (s *Service) setLabel(key, value string) {
	s.Deploy.Labels = dockertypes.Labels(types.Labels(s.Deploy.Labels).Add(key, value))
}

// DefaultImage returns the image's name for a service that has a build section and no image.
func DefaultImage(stack, service string) string {
	return strings.ToLower(stack+"_"+service) + ":latest"
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
