package projects

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
)

// DownOptions are the flags of "compose down".
type DownOptions struct {
	Volumes, RemoveOrphans bool
	// File is nil if only the name of the project is known. Everything with the label of the stack then belongs to it.
	File *File
	// Only limits the removal to these services, unless it is empty.
	Only []string
	// Grace replaces the grace periods, in seconds, unless it is nil.
	Grace *int
}

// File is what the files of a project declare.
type File struct {
	// Disabled are the services of other profiles.
	Services, Disabled []string
	// Volumes has the full names of the volumes of Services, without the external ones.
	Volumes []string
}

// Down removes a project, and returns when its containers are gone.
func (s Stack) Down(ctx context.Context, o DownOptions) error {
	all, err := s.Services(ctx)
	if err != nil {
		return err
	}
	leaving := slices.DeleteFunc(slices.Clone(all), func(service swarm.Service) bool {
		if len(o.Only) > 0 {
			return !slices.Contains(o.Only, s.short(service))
		}
		why := o.keeps(s.short(service), service.Spec.Mode)
		if why != "" {
			fmt.Fprintf(s.CLI.Err(), "Keeping service %s: %s\n", service.Spec.Name, why)
		}
		return why != ""
	})
	if o.Volumes {
		if _, _, err := s.ownVolumes(ctx, o.File, leaving); err != nil {
			return fmt.Errorf("nothing was removed: %w", err)
		}
	}
	if !o.Volumes {
		s.warnOfHostnames(leaving)
	}
	if o.Grace != nil {
		if err := s.StopWithin(ctx, leaving, o.Grace); err != nil {
			return fmt.Errorf("--timeout: %w", err)
		}
	}
	if err := s.AwaitRemoval(ctx, func() error { return s.remove(ctx, leaving, len(leaving) == len(all)) }); err != nil || !o.Volumes {
		return err
	}
	own, kept, err := s.ownVolumes(ctx, o.File, leaving)
	for _, line := range kept {
		fmt.Fprintln(s.CLI.Err(), terminal.Printable(line))
	}
	for _, v := range own {
		fmt.Fprintln(s.CLI.Out(), terminal.Printable("Removing volume "+v.Name+" on "+v.Hostname))
		err = errors.Join(err, volumes.RemoveOn(ctx, s.CLI, v.NodeID, v.Name, true))
	}
	return err
}

// inheritedHostname matches the host name that a replica has from a container of Compose or of an earlier meshd.
var inheritedHostname = regexp.MustCompile(`\b[0-9a-f]{12}\b`)

// warnOfHostnames names the host names that may end with their services, although data may be filed under them.
func (s Stack) warnOfHostnames(leaving []swarm.Service) {
	for _, o := range leaving {
		if c := o.Spec.TaskTemplate.ContainerSpec; len(c.Mounts) > 0 && inheritedHostname.MatchString(c.Hostname) {
			fmt.Fprintf(s.CLI.Err(), "Note: %s may get a new host name. If it files data under that name, as RabbitMQ does, add \"hostname: %s\"\n",
				s.short(o), inheritedHostname.FindString(c.Hostname))
		}
	}
}

// keeps returns why a service stays, or "".
func (o DownOptions) keeps(name string, mode swarm.ServiceMode) string {
	switch {
	case o.File == nil, slices.Contains(o.File.Services, name):
	case slices.Contains(o.File.Disabled, name):
		if r := mode.Replicated; r == nil || r.Replicas == nil || *r.Replicas > 0 { // "compose run" leaves one without replicas
			return "its profile is not enabled; name that with --profile"
		}
	case !o.RemoveOrphans:
		return "it is not in the project; --remove-orphans removes it"
	}
	return ""
}

// remove removes services, and the rest of the stack if they are the last ones.
func (s Stack) remove(ctx context.Context, services []swarm.Service, last bool) error {
	if last {
		rm := dockercmd.Find(dockercmd.Find(dockercmd.All(s.CLI), "stack").Commands(), "rm")
		rm.SetContext(ctx)
		return rm.RunE(rm, []string{s.Name})
	}
	for _, service := range services {
		fmt.Fprintln(s.CLI.Out(), "Removing service", service.Spec.Name)
		if _, err := s.CLI.Client().ServiceRemove(ctx, service.ID, client.ServiceRemoveOptions{}); err != nil {
			return err
		}
	}
	return nil
}
