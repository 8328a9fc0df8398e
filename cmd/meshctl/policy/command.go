package policy

import (
	"cmp"
	"errors"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/policy/policyapi"
)

const policyNames = "NAME is a stack, a service or a container. It may begin with stack/, service/, container/ or network/."

// Command returns "meshctl policy".
func Command(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "policy", Short: "Manage network policy: which services may connect to which", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(policyList(dockerCLI), policySuggest(dockerCLI), policyDefault(dockerCLI), policyRestrict(dockerCLI), policyWait(dockerCLI))
	return root
}

func policyList(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "ls [OPTIONS] [NAME...]", Aliases: []string{"list"}, Short: "List the rules, and whether they are in force",
		Long: "List the rules, those that cannot work, and the nodes that do not enforce them.\n\n" + policyNames,
		RunE: func(cmd *cobra.Command, names []string) error {
			return list(cmd.Context(), dockerCLI, names, format)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&format, "format", "table", terminal.FormatUsage)
	return cmd
}

func policyDefault(dockerCLI command.Cli) *cobra.Command {
	var stack, network string
	cmd := &cobra.Command{
		Use: "default (--stack STACK | --network NETWORK) deny|audit|allow", Short: "Set the default policy of a stack or a network",
		Long: "Set the default policy of a stack or a network, and wait until it is in force.\n\n" +
			"With deny, the members have only the connections that their labels allow. With audit, their connections are recorded for\n" +
			"\"meshctl policy suggest\". allow removes the default. The stack need not exist yet, and keeps its default if it is removed.",
		Args: cobra.MatchAll(cli.ExactArgs(1), cobra.OnlyValidArgs), ValidArgs: []string{"deny", "audit", "allow"},
	}
	cmd.Flags().StringVar(&stack, "stack", "", "The stack whose services get the default")
	cmd.Flags().StringVar(&network, "network", "", "The network whose services and containers get the default")
	cmd.MarkFlagsOneRequired("stack", "network")
	cmd.MarkFlagsMutuallyExclusive("stack", "network")
	return withWaiter(dockerCLI, cmd, func(w Waiter, args []string) error {
		kind := "stack"
		if network != "" {
			kind = "network"
		}
		return w.setDefault(cmd.Context(), kind, cmp.Or(stack, network), args[0])
	})
}

func policyRestrict(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{
		Use: "restrict [OPTIONS] RANGE [RANGE...]", Short: "Close ranges of addresses for all tasks that have no rule for them",
		Long: "Add restricted ranges, and wait until they are in force.\n\n" +
			"A task reaches such a range only if its label mesh.allow.to has that range, or a part of it.",
		Args: cli.RequiresMinArgs(1), ValidArgsFunction: cobra.NoFileCompletions,
	}
	remove := cmd.Flags().Bool("rm", false, "Remove the ranges instead")
	return withWaiter(dockerCLI, cmd, func(w Waiter, ranges []string) error {
		if *remove {
			return w.restrict(cmd.Context(), policyapi.Restriction{Remove: ranges})
		}
		return w.restrict(cmd.Context(), policyapi.Restriction{Add: ranges})
	})
}

func policyWait(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{
		Use: "wait [OPTIONS] [NAME...]", Short: "Wait until the rules are in force",
		Long:              "Wait until all nodes concerned enforce the rules, and refuse what was taken away from ports and routes.\nOtherwise name those that do not, with exit status 1.\n\n" + policyNames,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	return withWaiter(dockerCLI, cmd, func(w Waiter, names []string) error { return w.wait(cmd.Context(), names...) })
}

// withWaiter gives a command the flag --timeout and its action.
func withWaiter(dockerCLI command.Cli, cmd *cobra.Command, run func(Waiter, []string) error) *cobra.Command {
	var timeout time.Duration
	cmd.Flags().DurationVar(&timeout, "timeout", DefaultTimeout, "Wait at most this long for the nodes")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if timeout < 0 {
			return errors.New("--timeout must not be negative")
		}
		return run(Waiter{Daemon: dockerCLI.Client(), Timeout: timeout, Out: dockerCLI.Out(), Err: dockerCLI.Err()}, args)
	}
	return cmd
}

func policySuggest(dockerCLI command.Cli) *cobra.Command {
	var since string
	cmd := &cobra.Command{
		Use:   "suggest [OPTIONS] STACK|SERVICE",
		Short: "Print the labels that allow what was seen in audit mode, or refused",
		Long: "Print the labels that allow what was seen in audit mode, or refused, on all nodes.\n\n" +
			"A service that was not seen stays in audit mode, and the others stay open to it. Enforced rules are kept.\n" +
			"The output is a stack file. Read it, since it also allows what should not have happened. Then copy the labels into your\n" +
			"own file, or deploy it as a second one; docker needs the same version line in both.\n" +
			"Warnings say if connections may be missing.",
		Args:              cli.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			return suggest(cmd.Context(), dockerCLI.Out(), dockerCLI.Err(), meshapi.New(dockerCLI.Client()), args[0], since)
		},
	}
	cmd.Flags().StringVar(&since, "since", "", "Only use connections since a time, such as 2026-01-02T13:23:37Z or 48h")
	return cmd
}
