package main

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/api"
)

// taskCommand returns the commands for single tasks.
func taskCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "task", Short: "Inspect single tasks", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(&cobra.Command{
		Use: "explain TASK", Short: "Show which nodes could run a task, and why others cannot", Args: cli.ExactArgs(1),
		Long:              "Show which nodes could run a task, and why others cannot.\n\nTASK is the ID of a task, or its name, such as web.2.",
		ValidArgsFunction: completeTasks(dockerCLI),
		RunE: func(cmd *cobra.Command, args []string) error {
			task, err := newestTask(cmd.Context(), dockerCLI.Client(), args[0])
			if err != nil {
				return err
			}
			return runExplain(cmd.Context(), dockerCLI.Out(), newMeshClient(dockerCLI.Client()), task)
		},
	})
	return root
}

// newestTask returns the ID of the newest task of a slot for names such as web.2, which service ps shows, and other references as they are.
func newestTask(ctx context.Context, api tasks, ref string) (string, error) {
	service, slot, numbered := cutSlot(ref)
	if !numbered {
		return ref, nil
	}
	found, err := api.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("service", service)})
	if err != nil && !errdefs.IsNotFound(err) {
		return "", err
	}
	inSlot := slices.DeleteFunc(found.Items, func(t swarm.Task) bool { return t.Slot != slot })
	if len(inSlot) == 0 {
		return ref, nil
	}
	return slices.MaxFunc(inSlot, func(a, b swarm.Task) int { return a.CreatedAt.Compare(b.CreatedAt) }).ID, nil
}

func runExplain(ctx context.Context, w io.Writer, c meshClient, task string) error {
	var e api.Explanation
	if err := c.get(ctx, "/mesh/tasks/"+url.PathEscape(task)+"/explain", nil, &e); err != nil {
		return err
	}
	return printExplanation(w, e)
}

func printExplanation(w io.Writer, e api.Explanation) error {
	makePrintable(&e)
	on := "on no node"
	for _, n := range e.Nodes {
		if n.NodeID == e.NodeID {
			on = "on " + n.Hostname
		}
	}
	_, err := fmt.Fprintf(w, "%s\n%s %s, desired state %s: %s\n", e.Name, e.Status.State, on, e.DesiredState, e.Status.Message)
	if err == nil && e.Status.Err != "" {
		_, err = fmt.Fprintf(w, "%s\n", e.Status.Err)
	}
	if err != nil {
		return err
	}
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(t, "\nNODE\tSUITABLE\tREASON")
	for _, n := range e.Nodes {
		could := "yes"
		if len(n.Reasons) > 0 {
			could = "no"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", n.Hostname, could, strings.Join(n.Reasons, "; "))
	}
	return t.Flush()
}
