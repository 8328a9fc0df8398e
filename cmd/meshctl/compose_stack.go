package main

import (
	"context"
	"fmt"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/projects"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// composeStack makes the subcommands of `compose` that work on the deployed stack.
type composeStack struct {
	cli     command.Cli
	project *compose.Options
}

func (c composeStack) commands() []*cobra.Command {
	all := []*cobra.Command{c.ps(), c.logs(), c.exec(), c.run(), c.restart()}
	for _, cmd := range all {
		cmd.ValidArgsFunction = completeProjectServices(c.project)
	}
	return append(all, c.down())
}

// with lets a command call fn with the stack of the project.
func (c composeStack) with(cmd *cobra.Command, fn func(context.Context, projects.Stack, []string) error) *cobra.Command {
	cmd.DisableFlagsInUseLine = true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, err := c.project.Name(cmd.Context())
		if err != nil {
			return err
		}
		return fn(cmd.Context(), projects.Stack{CLI: c.cli, Name: name}, args)
	}
	return cmd
}

func (c composeStack) ps() *cobra.Command {
	var o projects.ListOptions
	cmd := &cobra.Command{Use: "ps [OPTIONS] [SERVICE...]", Short: "List the tasks of the project"}
	cmd.Flags().BoolVarP(&o.All, "all", "a", false, "Also list ended tasks and one-off commands")
	cmd.Flags().BoolVarP(&o.Quiet, "quiet", "q", false, "Print only the IDs of the tasks")
	cmd.Flags().BoolVar(&o.Services, "services", false, "Print only the names of the services")
	cmd.Flags().StringVar(&o.Format, "format", "table", formatUsage)
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error { return s.List(ctx, names, o) })
}

func (c composeStack) logs() *cobra.Command {
	var o projects.LogOptions
	cmd := &cobra.Command{Use: "logs [OPTIONS] [SERVICE...]", Short: "Print the logs of the project's services"}
	addLogFlags(cmd, &o)
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error { return s.Logs(ctx, names, o) })
}

func addLogFlags(cmd *cobra.Command, o *projects.LogOptions) {
	cmd.Flags().BoolVarP(&o.Follow, "follow", "f", false, "Follow the logs")
	cmd.Flags().StringVarP(&o.Tail, "tail", "n", "all", "Number of lines from the end of each task's log")
	cmd.Flags().BoolVarP(&o.Timestamps, "timestamps", "t", false, "Show timestamps")
	cmd.Flags().StringVar(&o.Since, "since", "", "Begin at a time, such as 2026-01-02T13:23:37Z or 42m")
	cmd.Flags().BoolVar(&o.NoPrefix, "no-log-prefix", false, "Do not print the names of the replicas")
	cmd.Flags().BoolVar(&o.NoColor, "no-color", false, "Do not use colors")
	o.AddFilters(cmd.Flags())
}

func (c composeStack) exec() *cobra.Command {
	cmd := &cobra.Command{Use: "exec [OPTIONS] SERVICE COMMAND [ARG...]", Short: "Execute a command in a running task", Args: cli.RequiresMinArgs(2)}
	p := addProcessFlags(cmd)
	detach := cmd.Flags().BoolP("detach", "d", false, "Run the command in the background")
	index := cmd.Flags().Uint("index", 0, "Number of the replica")
	return c.with(cmd, func(_ context.Context, s projects.Stack, args []string) error {
		if args[0] = s.Name + "_" + args[0]; *index > 0 {
			args[0] += fmt.Sprint(".", *index)
		}
		flags := []string{
			"--user=" + p.user, "--workdir=" + p.workdir, fmt.Sprint("--detach=", *detach),
			fmt.Sprint("--interactive=", p.interactive), fmt.Sprint("--tty=", p.terminal(c.cli)),
		}
		for _, e := range p.env {
			flags = append(flags, "--env="+e)
		}
		return callService(cmd, "exec", flags, args)
	})
}

func (c composeStack) restart() *cobra.Command {
	cmd := &cobra.Command{Use: "restart [SERVICE...]", Short: "Replace the tasks of the named services, or of all that do not run to completion"}
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error {
		services, err := s.Services(ctx, names...)
		if err != nil {
			return err
		}
		var full []string
		for _, service := range services {
			if len(names) > 0 || service.JobStatus == nil && service.Spec.Labels[label.Once] != "true" {
				full = append(full, service.Spec.Name)
			}
		}
		if len(full) == 0 {
			return fmt.Errorf("project %s has no service to restart", s.Name)
		}
		return callService(cmd, "restart", nil, full)
	})
}

// callService runs a subcommand of `service`.
func callService(from *cobra.Command, name string, flags, args []string) error {
	cmd := dockercmd.Find(dockercmd.Find(from.Root().Commands(), "service").Commands(), name)
	if err := cmd.ParseFlags(flags); err != nil {
		return err
	}
	cmd.SetContext(from.Context())
	return cmd.RunE(cmd, args)
}

func (c composeStack) run() *cobra.Command {
	var up compose.UpOptions
	cmd := runCommand(c.cli, func(ctx context.Context, service string, req *report.RunRequest) (string, error) {
		name, err := c.project.Name(ctx)
		if err == nil {
			req.Image, err = c.project.PrepareRun(ctx, c.cli, service, up)
		}
		return name + "_" + service, err
	})
	cmd.Long += "\n\nMissing dependencies are deployed first. If the service has replicas, they stay as they are, and the command\n" +
		"gets their settings."
	cmd.Flags().BoolVar(&up.NoDeps, "no-deps", false, "Do not deploy the dependencies of the service")
	cmd.Flags().BoolVar(&up.Build, "build", false, "Build the images first")
	return cmd
}
