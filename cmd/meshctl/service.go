package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

// extendService adds commands to Docker's `service`.
func extendService(dockerCLI command.Cli, all []*cobra.Command) {
	service := findCommand(all, "service")
	removeByID(dockerCLI, findCommand(service.Commands(), "update"))
	exec, restart := serviceExec(dockerCLI), serviceRestart(service)
	exec.ValidArgsFunction, restart.ValidArgsFunction = siblingCompletion(service, "ps"), siblingCompletion(service, "update")
	service.AddCommand(exec, restart)
}

// cliWithClient replaces the client of Docker's commands.
type cliWithClient struct {
	command.Cli
	client client.APIClient
}

// Client implements command.Cli.
func (o *cliWithClient) Client() client.APIClient {
	if o.client == nil {
		return o.Cli.Client()
	}
	return o.client
}

// serviceExec returns Docker's `exec` for a task on any node.
func serviceExec(dockerCLI command.Cli) *cobra.Command {
	there := &cliWithClient{Cli: dockerCLI}
	command := findCommand(dockerCommands(there), "exec")
	run := command.RunE
	command.Use = "exec [OPTIONS] SERVICE|TASK COMMAND [ARG...]"
	command.Short = "Execute a command in a running task of a service, on any node"
	command.Long = "Execute a command in a running task of a service, on any node.\n\n" +
		"TASK is the ID of a task, or its name, such as web.2. For a service, meshctl prefers a task on the connected\n" +
		"node, and otherwise the one in the lowest slot."
	command.Annotations, command.ValidArgsFunction = nil, nil
	command.RunE = func(cmd *cobra.Command, args []string) error {
		task, err := runningTask(cmd.Context(), dockerCLI.Client(), args[0])
		if err != nil {
			return err
		}
		if there.client, err = nodeClient(dockerCLI.Client(), task.NodeID); err != nil {
			return err
		}
		return run(cmd, append([]string{task.Status.ContainerStatus.ContainerID}, args[1:]...))
	}
	return command
}

// nodesPath is the path below which a manager forwards requests to a node.
const nodesPath = "/mesh/nodes/"

// nodeClient returns a client for the engine of a node.
func nodeClient(here client.APIClient, node string) (client.APIClient, error) {
	dial := here.Dialer()
	return client.New(
		client.WithHost("tcp://meshd"+nodesPath+url.PathEscape(node)),
		client.WithDialContext(func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) }),
		client.WithAPIVersion(here.ClientVersion()),
	)
}

// tasks is the part of the client that is needed to find a task.
type tasks interface {
	TaskList(ctx context.Context, options client.TaskListOptions) (client.TaskListResult, error)
	Info(ctx context.Context, options client.InfoOptions) (client.SystemInfoResult, error)
}

// runningTask finds a task by service, by service and slot, or by ID.
func runningTask(ctx context.Context, api tasks, ref string) (swarm.Task, error) {
	service, slot, numbered := cutSlot(ref)
	for _, try := range []struct {
		filter, value string
		slot          int
	}{{"service", ref, 0}, {"service", service, slot}, {"id", ref, 0}} {
		if try.value == service && !numbered {
			continue
		}
		found, err := api.TaskList(ctx, client.TaskListOptions{
			Filters: client.Filters{}.Add("desired-state", "running").Add(try.filter, try.value),
		})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return swarm.Task{}, err
		}
		running := slices.DeleteFunc(found.Items, func(t swarm.Task) bool {
			return try.slot != 0 && t.Slot != try.slot || t.Status.State != swarm.TaskStateRunning ||
				t.Status.ContainerStatus == nil || t.Status.ContainerStatus.ContainerID == ""
		})
		if len(running) > 0 {
			return preferLocal(ctx, api, running), nil
		}
		if try.filter == "service" && try.slot == 0 {
			break
		}
	}
	return swarm.Task{}, fmt.Errorf("no running task or service %s: meshctl service ps shows the reason", ref)
}

// cutSlot splits a reference such as "web.2".
func cutSlot(ref string) (service string, slot int, ok bool) {
	i := strings.LastIndexByte(ref, '.')
	if i <= 0 {
		return "", 0, false
	}
	slot, err := strconv.Atoi(ref[i+1:])
	return ref[:i], slot, err == nil && slot > 0
}

// preferLocal returns the task on the connected node, or the one in the lowest slot.
func preferLocal(ctx context.Context, api tasks, running []swarm.Task) swarm.Task {
	self := ""
	if info, err := api.Info(ctx, client.InfoOptions{}); err == nil {
		self = info.Info.Swarm.NodeID
	}
	distance := func(t swarm.Task) int {
		if t.NodeID == self {
			return 0
		}
		return 1
	}
	return slices.MinFunc(running, func(a, b swarm.Task) int { return cmp.Or(distance(a)-distance(b), a.Slot-b.Slot) })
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
	timeout := addTimeoutFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		update, _, err := service.Find([]string{"update"})
		if err != nil {
			return err
		}
		update.SetContext(cmd.Context())
		flags := map[string]any{"force": true, "detach": *detach, "quiet": *quiet, "timeout": *timeout}
		for _, name := range names {
			for flag, value := range flags { // each time, because awaitResult changes them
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
