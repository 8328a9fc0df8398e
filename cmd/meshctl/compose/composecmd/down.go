package composecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/deploy"
	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

func (c composeStack) down() *cobra.Command {
	var o projects.DownOptions
	cmd := &cobra.Command{Use: "down [OPTIONS] [SERVICE...]", Short: "Remove the services and networks of the project"}
	grace := addGraceFlag(cmd)
	cmd.Flags().BoolVarP(&o.Volumes, "volumes", "v", false, "Also remove its volumes on all nodes, except external and shared ones, and those of directories")
	cmd.Flags().BoolVar(&o.RemoveOrphans, "remove-orphans", false, "Also remove the services of the stack that are not in the project")
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) (err error) {
		if o.Only, o.Grace = names, grace(); len(names) > 0 {
			if o.RemoveOrphans {
				return errors.New("--remove-orphans cannot be combined with the names of services")
			}
			if _, err := c.selected(ctx, s, names, false); err != nil {
				return err
			}
		}
		if o.File, err = c.project.Declared(ctx, names); err != nil {
			return err
		}
		if len(names) > 0 && o.Volumes && o.File == nil {
			return errors.New("--volumes with the names of services needs the project's file: add -f")
		}
		began := time.Now()
		if all, _ := s.Services(ctx); !o.Volumes { // Down reports the error
			deploy.WarnOfUndeclaredData(s, all)
			err = deploy.CheckKept(ctx, s.CLI, all)
		} else if len(names) == 0 {
			err = deploy.HandBack(ctx, s, true) // the containers from an earlier "down" hold the volumes
		}
		if err != nil {
			return err
		}
		if err := s.Down(ctx, o); err != nil {
			return err
		}
		if err := deploy.HandBack(ctx, s, o.Volumes && len(names) == 0); err != nil {
			return err
		}
		return dockercmd.AwaitRevocations(ctx, s.CLI, began, 0, []string{"stack/" + s.Name})
	})
}

func (c composeStack) rm() *cobra.Command {
	cmd := &cobra.Command{Use: "rm [OPTIONS] [SERVICE...]", Short: "Remove stopped services"}
	force, stop := cmd.Flags().BoolP("force", "f", false, "Do not ask"), cmd.Flags().BoolP("stop", "s", false, "Also remove those that run")
	volumes := cmd.Flags().BoolP("volumes", "v", false, "Also remove their anonymous volumes, and those for the VOLUMEs of their images")
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error {
		services, err := c.selected(ctx, s, names, false)
		if err == nil && !*stop {
			services, err = s.AtRest(ctx, services)
		}
		if err == nil && !*volumes {
			err = deploy.CheckKept(ctx, c.cli, services)
		}
		if err != nil {
			return err
		}
		o := projects.DownOptions{Volumes: *volumes, File: &projects.File{}}
		for _, service := range services {
			name := stacks.ShortName(s.Name, service.Spec)
			o.Only = append(o.Only, name)
			o.File.Volumes = append(o.File.Volumes, translate.AnonymousVolumes(s.Name, name, service.Spec.TaskTemplate.ContainerSpec.Mounts)...)
		}
		if len(services) == 0 {
			fmt.Fprintln(c.cli.Err(), "No stopped containers")
			return nil
		}
		fmt.Fprintln(c.cli.Out(), "Going to remove", strings.Join(o.Only, ", "))
		if !*force && terminal.Confirm(c.cli) != nil {
			return errors.New("nothing was removed: confirm at a terminal, or add --force")
		}
		began := time.Now()
		if err := s.Down(ctx, o); err != nil {
			return err
		}
		return dockercmd.AwaitRevocations(ctx, s.CLI, began, 0, []string{"stack/" + s.Name})
	})
}

// AwaitStackRemoval replaces the waiting of Docker's `stack rm`, which does not see the tasks of removed services.
func AwaitStackRemoval(dockerCLI command.Cli, rm *cobra.Command) {
	run := rm.RunE
	rm.RunE = func(cmd *cobra.Command, names []string) error {
		if cmd.Flag("detach").Value.String() == "true" {
			return run(cmd, names)
		}
		err := cmd.Flags().Set("detach", "true")
		for _, name := range names {
			stack := projects.Stack{CLI: dockerCLI, Name: name}
			err = errors.Join(err, stack.AwaitRemoval(cmd.Context(), func() error { return run(cmd, []string{name}) }))
		}
		return err
	}
}
