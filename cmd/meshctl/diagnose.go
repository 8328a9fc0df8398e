package main

import (
	"errors"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/completion"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/diagnose"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
)

func doctorCommand(dockerCLI command.Cli) *cobra.Command {
	o := diagnose.DoctorOptions{WithoutDaemon: examineMachine}
	var bundle string
	cmd := &cobra.Command{
		Use:   "doctor [OPTIONS]",
		Short: "Check this machine and the cluster, and suggest a solution for each problem",
		Long: "Check this machine and the cluster, and suggest a solution for each problem.\n\n" +
			"On a manager, all nodes run the checks. They also test the connections between each other: control, gossip, and the\n" +
			"tunnel and WireGuard with small and full-size packets. Nodes of a swarm start a container for a few seconds. It resolves\n" +
			"names, connects to a machine outside, and accepts connections through a published port. A worker, and a machine without\n" +
			"a swarm or meshd, only checks itself. The exit status is 1 if there is a problem.",
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("bundle") {
				return diagnose.Bundle(cmd.Context(), dockerCLI.Out(), meshapi.New(dockerCLI.Client()), bundle)
			}
			return diagnose.Doctor(cmd.Context(), dockerCLI, o)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&o.Format, "format", "pretty", `"pretty" or "json"`)
	cmd.Flags().BoolVarP(&o.All, "all", "a", false, "Also show passed checks")
	cmd.Flags().BoolVar(&o.Everywhere, "try-all", false, "Start a container on every node, not only on some of a large cluster")
	cmd.Flags().StringVar(&bundle, "bundle", "", "Write the evidence for a bug report to a new .tar.gz `file` instead")
	return cmd
}

// problemCommand returns the commands for the list of problems. Without a subcommand, it prints the list.
func problemCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{Use: "problem", Aliases: []string{"problems"}, Short: "List what is wrong, and silence problems"}
	list := &cobra.Command{Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List what is wrong, with the cause and the next step"}
	for _, cmd := range []*cobra.Command{root, list} {
		stack := cmd.Flags().String("stack", "", "Only show the problems that affect this `stack`")
		format := cmd.Flags().String("format", "pretty", `"pretty", "json", or a Go template for each problem`)
		quiet := cmd.Flags().BoolP("quiet", "q", false, "Only print the IDs")
		cmd.Args, cmd.RunE = cli.NoArgs, func(cmd *cobra.Command, _ []string) error {
			if *quiet {
				*format = "{{.ID}}"
			}
			return diagnose.Problems(cmd.Context(), dockerCLI.Out(), meshapi.New(dockerCLI.Client()), *stack, *format)
		}
	}
	silence := &cobra.Command{Use: "silence [OPTIONS] ID [ID...]", Short: "Stop messages and alerts about problems for a time", Args: cli.RequiresMinArgs(1)}
	duration := silence.Flags().String("for", "2h", "`Duration` of the silence")
	silence.RunE = func(cmd *cobra.Command, ids []string) (err error) {
		for _, id := range ids {
			err = errors.Join(err, diagnose.Silence(cmd.Context(), dockerCLI.Out(), meshapi.New(dockerCLI.Client()), id, *duration))
		}
		return err
	}
	root.AddCommand(list, silence, &cobra.Command{
		Use: "unsilence ID [ID...]", Short: "End the silence of problems", Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, ids []string) (err error) {
			for _, id := range ids {
				err = errors.Join(err, diagnose.Unsilence(cmd.Context(), dockerCLI.Out(), meshapi.New(dockerCLI.Client()), id))
			}
			return err
		},
	})
	return root
}

// netCommand returns the commands that show the network state of the connected node.
func netCommand(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "net", Short: "Inspect the network of this node", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(netCheck(dockerCLI), netTrace(dockerCLI), netFlows(dockerCLI), netPeers(dockerCLI))
	return root
}

func netCheck(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "check [OPTIONS] [HOST...]",
		Short: "Compare the kernel state of nodes with the desired state",
		Long: "Compare the kernel state of nodes with the desired state, and list persistent differences.\n\n" +
			"Without HOST, a manager checks all nodes, and a worker only itself. HOST is the address of a daemon, as for\n" +
			"--host. The exit status is 1 if there are differences or a node does not respond.",
		RunE: func(cmd *cobra.Command, hosts []string) error {
			return diagnose.Check(cmd.Context(), dockerCLI, hosts, format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "table", terminal.FormatUsage)
	return cmd
}

func netTrace(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "trace [OPTIONS] CONTAINER NAME|ADDRESS|NODE[:PORT[/udp]|:icmp]",
		Short: "Trace the path of a packet from a container",
		Long: "Show each step on the path of a packet: name, network, policy, virtual IP, backends, node, tunnel, MTU.\n\n" +
			"CONTAINER is a container or task on the connected node, SERVICE.SLOT, or an address. Managers also find tasks on\n" +
			"other nodes. No packet is sent. The exit status is 1 if there is no working path.",
		Args:              cli.ExactArgs(2),
		ValidArgsFunction: completion.ContainerNames(dockerCLI, false),
		RunE: func(cmd *cobra.Command, args []string) error {
			return diagnose.Trace(cmd.Context(), dockerCLI, args[0], args[1], format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "pretty", `"pretty", "json", or a Go template for each step`)
	return cmd
}

func netFlows(dockerCLI command.Cli) *cobra.Command {
	var o diagnose.FlowsOptions
	var denied bool
	cmd := &cobra.Command{
		Use:   "flows [OPTIONS]",
		Short: "List the connections that this node forwards to tasks",
		Long: "List the connections that this node forwards to tasks of services: those to published ports that arrive here, and\n" +
			"those from its containers to virtual IPs.\n\n" +
			"With --denied, list what network policy has refused in the last days, or would refuse without audit mode. A manager\n" +
			"asks all nodes.",
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if denied {
				return diagnose.Denied(cmd.Context(), dockerCLI.Out(), dockerCLI.Err(), meshapi.New(dockerCLI.Client()), o)
			}
			return diagnose.Flows(cmd.Context(), dockerCLI.Out(), meshapi.New(dockerCLI.Client()), o)
		},
	}
	cmd.Flags().StringVar(&o.Service, "service", "", "Only show connections to this service; with --denied also those from it")
	cmd.Flags().BoolVar(&denied, "denied", false, "Show connections that network policy does not allow")
	cmd.Flags().BoolVarP(&o.All, "all", "a", false, "Also show connections that are closing or have been idle for long")
	cmd.Flags().BoolVarP(&o.Follow, "follow", "f", false, "Continue to print new connections")
	cmd.Flags().StringVar(&o.Format, "format", "table", terminal.FormatUsage)
	return cmd
}

func netPeers(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "peers [OPTIONS] [NODE]",
		Short: "Show the paths from a node to the others",
		Long: "Show the path from a node to each other node, with its round-trip time, loss and usable MTU. Nodes probe these paths\n" +
			"all the time. Without NODE, show those of this node.",
		Args: cli.RequiresMaxArgs(1), ValidArgsFunction: completeNodes(dockerCLI),
		RunE: func(cmd *cobra.Command, args []string) error {
			return diagnose.Peers(cmd.Context(), dockerCLI, strings.Join(args, ""), format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "table", terminal.FormatUsage)
	return cmd
}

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
			task, err := meshapi.NewestTask(cmd.Context(), dockerCLI.Client(), args[0])
			if err != nil {
				return err
			}
			return diagnose.Explain(cmd.Context(), dockerCLI.Out(), meshapi.New(dockerCLI.Client()), task)
		},
	})
	return root
}

// completeTasks completes task IDs, with the task's state as description.
func completeTasks(dockerCLI command.Cli) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		found, err := dockerCLI.Client().TaskList(cmd.Context(), client.TaskListOptions{})
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		var ids []string
		for _, t := range found.Items {
			ids = append(ids, cobra.CompletionWithDesc(t.ID, string(t.Status.State)))
		}
		return ids, cobra.ShellCompDirectiveNoFileComp
	}
}

func completeNodes(dockerCLI command.Cli) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		found, err := dockerCLI.Client().NodeList(cmd.Context(), client.NodeListOptions{})
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		var names []string
		for _, n := range found.Items {
			names = append(names, n.Description.Hostname)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
