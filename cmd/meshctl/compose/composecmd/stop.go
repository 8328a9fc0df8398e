package composecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/deploy"
	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
)

// addGraceFlag adds Compose's --timeout. The result returns nil if it was not given.
func addGraceFlag(cmd *cobra.Command) func() *int {
	seconds := cmd.Flags().Uint16P("timeout", "t", 0, "Kill containers that have not stopped after this many `seconds` (default: their stop_grace_period)")
	return func() *int {
		if !cmd.Flags().Changed("timeout") {
			return nil
		}
		return new(int(*seconds))
	}
}

// selected returns the deployed ones of the named services, or of those in the active profiles. It can add those whose depends_on asks
// for a restart with them.
func (c composeStack) selected(ctx context.Context, s projects.Stack, names []string, dependents bool) ([]swarm.Service, error) {
	p, err := c.project.Written(ctx, names...)
	if err != nil {
		return nil, err
	} else if p == nil {
		return s.Services(ctx, names...)
	}
	if names = slices.Clone(names); len(names) == 0 {
		names = p.ServiceNames()
	}
	for i := 0; i < len(names); i++ {
		if _, found := p.Services[names[i]]; !found {
			if _, err := s.Services(ctx, names[i]); err != nil {
				return nil, err
			}
		}
		for name, other := range p.Services {
			if dependents && other.DependsOn[names[i]].Restart && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	all, err := s.Services(ctx)
	return slices.DeleteFunc(all, func(o swarm.Service) bool {
		return !slices.Contains(names, stacks.ShortName(s.Name, o.Spec))
	}), err
}

func (c composeStack) stop() *cobra.Command {
	cmd := &cobra.Command{Use: "stop [OPTIONS] [SERVICE...]", Short: "Stop services, and keep their containers and data"}
	grace := addGraceFlag(cmd)
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error {
		services, err := c.selected(ctx, s, names, false)
		if err == nil {
			err = deploy.CheckKept(ctx, c.cli, services)
		}
		if err != nil {
			return err
		}
		return s.Stop(ctx, services, grace())
	})
}

func (c composeStack) start() *cobra.Command {
	cmd := &cobra.Command{Use: "start [SERVICE...]", Short: "Start stopped services and their dependencies"}
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error {
		services, err := c.selected(ctx, s, names, false)
		if err == nil {
			err = requireContainers(s, services, names)
		}
		if err == nil {
			services, err = s.WithDependencies(ctx, services)
		}
		if err != nil {
			return err
		}
		return c.startStopped(ctx, s, s.Restartable(services, names))
	})
}

// startStopped starts those of services that do not run.
func (c composeStack) startStopped(ctx context.Context, s projects.Stack, services []swarm.Service) error {
	services, err := s.AtRest(ctx, services)
	if err != nil {
		return err
	}
	files, err := c.project.CurrentFiles(ctx, c.cli, services)
	if err != nil { // the project must not stay down for that
		err = fmt.Errorf("mounted files keep their deployed content: %w", err)
	}
	return errors.Join(s.Start(ctx, services, projects.StartOptions{Files: files}), err)
}

// upMissing is "up --no-recreate".
func (c composeStack) upMissing(ctx context.Context, o deploy.UpOptions) error {
	return c.project.UpMissing(ctx, c.cli, o, func(stack string, names []string) error {
		s := projects.Stack{CLI: c.cli, Name: stack}
		services, err := s.Services(ctx, names...)
		if err != nil {
			return err
		}
		return c.startStopped(ctx, s, s.Restartable(services, nil))
	})
}

// requireContainers returns an error if there is no service, or a named one was not deployed with replicas.
func requireContainers(s projects.Stack, services []swarm.Service, names []string) error {
	services = s.Restartable(services, names)
	for _, name := range names {
		if !slices.ContainsFunc(services, func(o swarm.Service) bool { return o.Spec.Name == stacks.ServiceName(s.Name, name) }) {
			return fmt.Errorf(`service %q has no container to start: use "meshctl compose up"`, name)
		}
	}
	if len(services) == 0 {
		return fmt.Errorf(`project %s has no service to start: use "meshctl compose up"`, s.Name)
	}
	return nil
}

func (c composeStack) restart() *cobra.Command {
	cmd := &cobra.Command{Use: "restart [OPTIONS] [SERVICE...]", Short: "Replace the tasks of the named services, or of all that do not run to completion"}
	grace, noDeps := addGraceFlag(cmd), cmd.Flags().Bool("no-deps", false, `Do not restart services whose depends_on has "restart: true"`)
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error {
		services, err := c.selected(ctx, s, names, !*noDeps)
		if services = s.Restartable(services, names); err == nil {
			err = errors.Join(requireContainers(s, services, names), deploy.CheckKept(ctx, c.cli, services))
		}
		if err != nil {
			return err
		}
		files, err := c.project.CurrentFiles(ctx, c.cli, services)
		if err != nil {
			return fmt.Errorf("%w\nnothing was restarted; \"meshctl compose -p %s restart\" uses the deployed files", err, s.Name)
		}
		if grace() != nil { // they start again even if a node is down
			err = s.StopWithin(ctx, services, grace())
		}
		return errors.Join(err, s.Start(ctx, services, projects.StartOptions{Restart: true, Files: files}))
	})
}
