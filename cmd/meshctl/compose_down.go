package main

import (
	"context"
	"errors"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/compose/translate"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/projects"
)

func (c composeStack) down() *cobra.Command {
	var o projects.DownOptions
	cmd := &cobra.Command{Use: "down [OPTIONS]", Short: "Remove the services and networks of the project", Args: cli.NoArgs}
	cmd.Flags().BoolVarP(&o.Volumes, "volumes", "v", false, "Also remove its volumes on all nodes, except external and shared ones, and those of directories")
	cmd.Flags().BoolVar(&o.RemoveOrphans, "remove-orphans", false, "Also remove the services of the stack that are not in the project")
	return c.with(cmd, func(ctx context.Context, s projects.Stack, _ []string) (err error) {
		if o.File, err = c.file(ctx); err != nil {
			return err
		}
		began := time.Now()
		if err := s.Down(ctx, o); err != nil {
			return err
		}
		return dockercmd.AwaitRevocations(ctx, s.CLI, began, 0, []string{"stack/" + s.Name})
	})
}

// file returns nil if the project has no file. As in Compose, -p alone does not mean the file of the working directory.
func (c composeStack) file(ctx context.Context) (*projects.File, error) {
	if c.project.ProjectName != "" && len(c.project.Files) == 0 {
		return nil, nil
	}
	p, err := c.project.Load(ctx)
	if errors.Is(err, compose.ErrNoFile) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &projects.File{Services: p.ServiceNames(), Disabled: p.DisabledServiceNames(), Volumes: translate.OwnVolumes(p)}, nil
}

// awaitStackRemoval replaces the waiting of Docker's `stack rm`, which does not see the tasks of removed services.
func awaitStackRemoval(dockerCLI command.Cli, rm *cobra.Command) {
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
