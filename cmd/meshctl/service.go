package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose/composecmd"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/logview"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/stats"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
)

// extendService adds commands to Docker's `service`.
func extendService(dockerCLI command.Cli, all []*cobra.Command) {
	service := dockercmd.Find(all, "service")
	dockercmd.RemoveByID(dockerCLI, dockercmd.Find(service.Commands(), "update"))
	dockercmd.WarnOfComment(dockerCLI, dockercmd.Find(service.Commands(), "create"), "entrypoint")
	dockercmd.WarnOfComment(dockerCLI, dockercmd.Find(service.Commands(), "update"), "entrypoint")
	dockercmd.WarnOfComment(dockerCLI, dockercmd.Find(service.Commands(), "update"), "args")
	announceScaling(dockerCLI, service)
	dockercmd.ShowSleep(dockerCLI, dockercmd.Find(service.Commands(), "inspect"))
	logview.ExtendService(dockerCLI, dockercmd.Find(service.Commands(), "logs"))
	exec, restart := serviceExec(dockerCLI), serviceRestart(service)
	exec.ValidArgsFunction, restart.ValidArgsFunction = dockercmd.SiblingCompletion(service, "ps"), dockercmd.SiblingCompletion(service, "update")
	run := composecmd.ServiceRun(dockerCLI)
	run.ValidArgsFunction = restart.ValidArgsFunction
	service.AddCommand(exec, run, restart, serviceStats(dockerCLI, service))
}

// announceScaling lets `service scale` and `service update` ask before they take the majority from a replicated database.
func announceScaling(dockerCLI command.Cli, service *cobra.Command) {
	dockercmd.Find(service.Commands(), "scale").PreRunE = func(cmd *cobra.Command, args []string) error {
		for _, arg := range args {
			name, replicas, _ := strings.Cut(arg, "=")
			if err := volumes.AnnounceScaling(cmd.Context(), dockerCLI, name, replicas); err != nil {
				return err
			}
		}
		return nil
	}
	dockercmd.Find(service.Commands(), "update").PreRunE = func(cmd *cobra.Command, args []string) error {
		if replicas := cmd.Flag("replicas"); replicas.Changed {
			return volumes.AnnounceScaling(cmd.Context(), dockerCLI, args[0], replicas.Value.String())
		}
		return nil
	}
}

// serviceStats returns `service stats`.
func serviceStats(dockerCLI command.Cli, service *cobra.Command) *cobra.Command {
	var o stats.Options
	cmd := &cobra.Command{
		Use:   "stats [OPTIONS] [SERVICE...]",
		Short: "Show the CPU and memory usage and the requests of services, on all nodes",
		Long: "Show the CPU and memory usage of all services, or of the named services and their tasks.\n\n" +
			"A second table has the rate, errors and latency of their requests in the last minute, if there were any.\n\n" +
			"As in docker stats, 100% is one CPU core. If the figures of a node are missing, a warning says why.",
		ValidArgsFunction: dockercmd.SiblingCompletion(service, "ps"),
		RunE: func(cmd *cobra.Command, names []string) error {
			o.Services = names
			return stats.Print(cmd.Context(), meshapi.New(dockerCLI.Client()), dockerCLI.Out(), dockerCLI.Err(), o)
		},
	}
	cmd.Flags().BoolVar(&o.History, "history", false, "Add the average and the peaks of the last hour; needs a SERVICE")
	cmd.Flags().BoolVar(&o.Requests, "requests", false, "Show only the requests; --format then applies to them")
	cmd.Flags().StringVar(&o.Format, "format", "table", terminal.FormatUsage)
	return cmd
}

// serviceExec returns Docker's `exec` for a task on any node.
func serviceExec(dockerCLI command.Cli) *cobra.Command {
	there := &dockercmd.CLI{Cli: dockerCLI}
	command := dockercmd.Find(dockercmd.All(there), "exec")
	run := command.RunE
	command.Use = "exec [OPTIONS] SERVICE|TASK COMMAND [ARG...]"
	command.Short = "Execute a command in a running task of a service, on any node"
	command.Long = "Execute a command in a running task of a service, on any node.\n\n" +
		"TASK is the ID of a task, or its name, such as web.2. For a service, meshctl prefers a task on the connected\n" +
		"node, and otherwise the one in the lowest slot. With mesh.primary, it takes the primary. A sleeping service wakes."
	command.Annotations, command.ValidArgsFunction = nil, nil
	command.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, cancel := context.WithCancel(cmd.Context())
		defer cancel()
		task, err := meshapi.New(dockerCLI.Client()).AwakeTask(ctx, dockerCLI.Client(), args[0])
		if err != nil {
			return err
		}
		if there.API, err = meshapi.NodeClient(dockerCLI.Client(), task.NodeID); err != nil {
			return err
		}
		return run(cmd, append([]string{task.Status.ContainerStatus.ContainerID}, args[1:]...))
	}
	return command
}

// serviceRestart returns `service restart`, which runs `service update --force`.
func serviceRestart(service *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restart [OPTIONS] SERVICE [SERVICE...]",
		Short: "Replace all tasks of services, according to their update settings",
		Args:  cli.RequiresMinArgs(1),
	}
	detach := cmd.Flags().BoolP("detach", "d", false, "Exit immediately instead of waiting for the service to converge")
	quiet := cmd.Flags().BoolP("quiet", "q", false, "Suppress progress output")
	timeout := dockercmd.AddTimeoutFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		update, _, err := service.Find([]string{"update"})
		if err != nil {
			return err
		}
		update.SetContext(cmd.Context())
		flags := map[string]any{"force": true, "detach": *detach, "quiet": *quiet, "timeout": *timeout}
		for _, name := range names {
			for flag, value := range flags { // each time, because dockercmd.AwaitResult changes them
				if err := update.Flags().Set(flag, fmt.Sprint(value)); err != nil {
					return err
				}
			}
			if err := update.RunE(update, []string{name}); err != nil {
				return fmt.Errorf("restart %s: %w", name, err)
			}
		}
		return nil
	}
	return cmd
}
