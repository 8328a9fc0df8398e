package composecmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/deploy"
	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// composeStack makes the subcommands of `compose` that work on the deployed stack.
type composeStack struct {
	cli     command.Cli
	project *deploy.Project
}

func (c composeStack) commands() []*cobra.Command {
	all := []*cobra.Command{c.ps(), c.logs(), c.exec(), c.run(), c.restart(), c.stop(), c.start(), c.cp(), c.port(), c.pull(), c.build(), c.rm(), c.down()}
	for _, cmd := range all {
		cmd.ValidArgsFunction = completeProjectServices(c.project)
	}
	return append(all, c.ls(), c.version())
}

// with lets a command call fn with the stack of the project.
func (c composeStack) with(cmd *cobra.Command, fn func(context.Context, projects.Stack, []string) error) *cobra.Command {
	cmd.DisableFlagsInUseLine = true
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, err := c.project.Name(cmd.Context())
		if err == nil {
			err = c.project.CheckOrigin(cmd.Context(), c.cli.Client())
		}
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
	cmd.Flags().StringVar(&o.Format, "format", "table", terminal.FormatUsage)
	cmd.Flags().StringArrayVar(&o.Status, "status", nil, `List only tasks in this state, such as "running" or "exited"`)
	cmd.Flags().Bool("no-trunc", false, "Do not shorten the output (always on)")
	filter := cmd.Flags().String("filter", "", "The same as --status, written as status=STATE")
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error {
		if state, found := strings.CutPrefix(*filter, "status="); found {
			o.Status = append(o.Status, state)
		} else if *filter != "" {
			return fmt.Errorf("--filter: %q is not status=STATE", *filter)
		}
		services, err := s.Services(ctx, names...)
		if err != nil && len(names) > 0 { // a service of the file need not be deployed
			services, err = c.selected(ctx, s, names, false)
		}
		if err != nil {
			return err
		}
		return s.List(ctx, services, o)
	})
}

func (c composeStack) logs() *cobra.Command {
	var o projects.LogOptions
	cmd := &cobra.Command{Use: "logs [OPTIONS] [SERVICE...]", Short: "Print the logs of the project's services"}
	AddLogFlags(cmd, &o)
	return c.with(cmd, func(ctx context.Context, s projects.Stack, names []string) error { return s.Logs(ctx, names, o) })
}

// AddLogFlags declares the flags of "compose logs" and "stack logs".
func AddLogFlags(cmd *cobra.Command, o *projects.LogOptions) {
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
		if args[0] = stacks.ServiceName(s.Name, args[0]); *index > 0 {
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
	var o deploy.RunOptions
	var output func() command.Cli
	cmd := runCommand(c.cli, func(ctx context.Context, service string, req report.RunRequest) error {
		o.Service, o.Request = service, req
		return c.project.Run(ctx, output(), o)
	})
	output = addOutputFlags(c.cli, cmd, &o.Quiet)
	cmd.Long += "\n\nThe command gets the service as the files have it now. Missing dependencies are deployed first. Replicas that run stay as they are."
	cmd.Flags().BoolVar(&o.NoDeps, "no-deps", false, "Do not deploy the dependencies of the service")
	cmd.Flags().BoolVar(&o.Build, "build", false, "Build the images first")
	cmd.Flags().Bool("quiet-pull", false, "Do not print the progress of pulls (always on)")
	cmd.Flags().StringArrayVarP(&o.Volumes, "volume", "v", nil, "Also mount a volume, or a path of this node")
	return cmd
}
