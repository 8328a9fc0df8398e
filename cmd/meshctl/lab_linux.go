package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"text/tabwriter"
	"text/template"

	"github.com/docker/cli/cli"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/lab"
)

// labCommand returns the command for clusters on one machine. Results go to stdout, progress to
// stderr.
func labCommand() *cobra.Command {
	var name string
	root := &cobra.Command{
		Use:   "lab",
		Short: "Run a cluster on this machine",
		Args:  cli.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.PersistentFlags().StringVar(&name, "name", cmp.Or(os.Getenv("MESHD_LAB"), lab.DefaultName), "Name of the lab; MESHD_LAB sets the default")
	root.AddCommand(labUp(&name), labDown(&name), labList(&name), labEnv(&name), labExec(&name), labLogs(&name))
	root.AddCommand(
		labAction(&name, "load IMAGE.tar|IMAGE", "Load an image into every engine of the lab", cli.ExactArgs(1),
			func(ctx context.Context, l *lab.Lab, args []string) error { return l.Load(ctx, args[0]) }),
		labAction(&name, "stop NODE...", "Shut nodes down", cli.RequiresMinArgs(1), eachNode((*lab.Lab).Stop)),
		labAction(&name, "kill NODE...", "Simulate a power failure: kill all processes of nodes, including containers", cli.RequiresMinArgs(1), eachNode((*lab.Lab).Kill)),
		labAction(&name, "start NODE...", "Start nodes, or those of their daemons that are not running", cli.RequiresMinArgs(1), eachNode((*lab.Lab).Start)),
		labAction(&name, "partition NODE,NODE... [NODE...]...", "Block all connections between groups of nodes; the other nodes form another group", cli.RequiresMinArgs(1),
			func(_ context.Context, l *lab.Lab, args []string) error { return l.Partition(args...) }),
		labAction(&name, "heal", "Heal a partition", cli.NoArgs,
			func(_ context.Context, l *lab.Lab, _ []string) error { return l.Heal() }),
	)
	return root
}

// labAction returns a subcommand for an existing lab.
func labAction(name *string, use, short string, args cobra.PositionalArgs, do func(context.Context, *lab.Lab, []string) error) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := lab.Open(*name, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			return do(cmd.Context(), l, args)
		},
	}
	if strings.Contains(use, "NODE") {
		cmd.ValidArgsFunction = completeLab(name)
	}
	return cmd
}

// eachNode runs an action on all nodes concurrently, for example to simulate a power failure of
// three nodes at the same time.
func eachNode(do func(*lab.Lab, context.Context, string) error) func(context.Context, *lab.Lab, []string) error {
	return func(ctx context.Context, l *lab.Lab, nodes []string) error {
		errs := make([]error, len(nodes))
		var group sync.WaitGroup
		for i, node := range nodes {
			group.Go(func() { errs[i] = do(l, ctx, node) })
		}
		group.Wait()
		return errors.Join(errs...)
	}
}

func labUp(name *string) *cobra.Command {
	var o lab.Options
	cmd := &cobra.Command{
		Use: "up", Short: "Start nodes and create a swarm", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			o.Name, o.Progress = *name, cmd.ErrOrStderr()
			l, err := lab.Up(cmd.Context(), o)
			if err == nil && o.EngineSwarm {
				err = l.AddMeshd(cmd.Context())
			}
			if err != nil && l != nil {
				return fmt.Errorf("%w\nlab %s was not removed: meshctl lab logs --name %s NODE shows the logs, meshctl lab down --name %s removes it", err, *name, *name, *name)
			}
			return err
		},
	}
	cmd.Flags().IntVar(&o.Nodes, "nodes", 3, "Number of nodes")
	cmd.Flags().IntVar(&o.Managers, "managers", 0, "Number of managers (default all nodes, at most 3)")
	cmd.Flags().BoolVar(&o.EngineBridge, "engine-bridge", false, "Let the engines use their own bridge (docker0) and packet filter")
	cmd.Flags().BoolVar(&o.EngineSwarm, "beside-swarm", false, "Create a Docker swarm of the engines first, and a swarm of meshd beside it")
	cmd.Flags().BoolVar(&o.IPv6Only, "ipv6-underlay", false, "Give the nodes only IPv6 addresses (default IPv4 and IPv6)")
	cmd.Flags().BoolVar(&o.Internet, "internet", false, "Let the nodes reach what this machine reaches, for example to pull images")
	cmd.Flags().BoolVar(&o.Trusted, "trusted", false, "Make the lab's subnet a trusted one, so that the nodes do not encrypt their traffic")
	cmd.Flags().BoolVar(&o.Bare, "bare", false, "Only start the nodes, do not create a swarm")
	cmd.MarkFlagsMutuallyExclusive("trusted", "bare")
	return cmd
}

func labDown(name *string) *cobra.Command {
	return &cobra.Command{
		Use: "down", Short: "Remove a lab and all its data", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return lab.Down(cmd.Context(), *name, cmd.ErrOrStderr())
		},
	}
}

func labEnv(name *string) *cobra.Command {
	return labAction(name, "env [NODE]", "Print the shell command that connects docker and meshctl to a node: eval \"$(meshctl lab env node1)\"", cli.RequiresMaxArgs(1),
		func(_ context.Context, l *lab.Lab, args []string) error {
			line, err := l.Env(append(args, "")[0])
			if err != nil {
				return err
			}
			_, err = fmt.Println(line)
			return err
		})
}

func labLogs(name *string) *cobra.Command {
	var cmd *cobra.Command
	cmd = labAction(name, "logs NODE", "Print a node's logs", cli.ExactArgs(1),
		func(_ context.Context, l *lab.Lab, args []string) error { return l.Logs(cmd.OutOrStdout(), args[0]) })
	return cmd
}

func labExec(name *string) *cobra.Command {
	cmd := labAction(name, "exec NODE|client [--] COMMAND [ARG...]", "Run a command on a node, or on a machine outside of the cluster", cli.RequiresMinArgs(2),
		func(_ context.Context, l *lab.Lab, args []string) error {
			if args[1] == "--" {
				args = append(args[:1:1], args[2:]...)
			}
			if len(args) < 2 {
				return errors.New("no command given")
			}
			// No CommandContext: the terminal sends interrupts to the command itself, and meshctl
			// returns its exit status.
			child := exec.Command(args[1], args[2:]...)
			child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
			return l.Exec(args[0], child)
		})
	cmd.Flags().SetInterspersed(false)
	return cmd
}

func labList(name *string) *cobra.Command {
	var format string
	cmd := labAction(name, "ls", "List the nodes of a lab", cli.NoArgs,
		func(ctx context.Context, l *lab.Lab, _ []string) error {
			infos, err := l.Ls(ctx)
			if err != nil {
				return err
			}
			return printNodes(infos, format)
		})
	cmd.Flags().StringVar(&format, "format", "table", `"table", "json", or a Go template for each node`)
	return cmd
}

func printNodes(infos []lab.NodeInfo, format string) error {
	switch format {
	case "json":
		encoder := json.NewEncoder(os.Stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(infos)
	case "table":
		table := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
		fmt.Fprintln(table, "NAME\tADDRESS\tROLE\tSTATE\tSOCKET")
		for _, n := range infos {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", n.Name, n.Address, n.Role, n.State, n.Socket)
		}
		return table.Flush()
	}
	tmpl, err := template.New("format").Parse(format + "\n")
	if err != nil {
		return err
	}
	for _, n := range infos {
		if err := tmpl.Execute(os.Stdout, n); err != nil {
			return err
		}
	}
	return nil
}

// completeLab completes the names of a lab's nodes, also in lists separated by commas.
func completeLab(name *string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		l, err := lab.Open(*name, io.Discard)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		nodes, err := l.Ls(cmd.Context())
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		before := word[:strings.LastIndexByte(word, ',')+1]
		var names []string
		for _, n := range nodes {
			names = append(names, before+n.Name)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
