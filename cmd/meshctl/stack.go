package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/compose/composecmd"
	"github.com/meshd/meshd/cmd/meshctl/compose/projects"
	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/stacks"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
)

// extendStack adds the commands that compare, list and undo deploys, and the one for logs.
func extendStack(dockerCLI command.Cli, commands []*cobra.Command) {
	stack := dockercmd.Find(commands, "stack")
	composecmd.AwaitStackRemoval(dockerCLI, dockercmd.Find(stack.Commands(), "rm"))
	dockercmd.Confirm(dockerCLI, dockercmd.Find(stack.Commands(), "rm"), dockercmd.Named("stack"))
	deploy := dockercmd.Find(stack.Commands(), "deploy")
	deploy.Flags().Bool("dry-run", false, stacks.DryRunUsage)
	for _, cmd := range []*cobra.Command{stackDiffCommand(deploy), stackHistoryCommand(dockerCLI), stackLogsCommand(dockerCLI), stackRollbackCommand(dockerCLI)} {
		cmd.ValidArgsFunction, cmd.DisableFlagsInUseLine = deploy.ValidArgsFunction, true
		stack.AddCommand(cmd)
	}
}

// stackDiffCommand returns another name for "deploy --dry-run". The two commands share their flags.
func stackDiffCommand(deploy *cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: "diff [OPTIONS] STACK", Short: "Show what a deploy would change", Args: cli.ExactArgs(1),
		Long: "Show what a deploy would change.\nThe exit status is 0 without changes, 2 with changes, and 1 after an error.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := deploy.Flags().Set("dry-run", "true"); err != nil {
				return err
			}
			deploy.SetContext(cmd.Context())
			return deploy.RunE(deploy, args)
		},
	}
	deploy.Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains([]string{"detach", "dry-run", "timeout"}, f.Name) {
			cmd.Flags().AddFlag(f)
		}
	})
	return cmd
}

func stackLogsCommand(dockerCLI command.Cli) *cobra.Command {
	var o projects.LogOptions
	cmd := &cobra.Command{Use: "logs [OPTIONS] STACK [SERVICE...]", Short: "Print the logs of a stack, including those of removed tasks", Args: cli.RequiresMinArgs(1)}
	composecmd.AddLogFlags(cmd, &o)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return projects.Stack{CLI: dockerCLI, Name: args[0]}.Logs(cmd.Context(), args[1:], o)
	}
	return cmd
}

func stackHistoryCommand(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{Use: "history [OPTIONS] STACK", Short: "List the last deploys of a stack", Args: cli.ExactArgs(1)}
	format := cmd.Flags().String("format", "", terminal.FormatUsage)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return stacks.History(cmd.Context(), dockerCLI, args[0], cmp.Or(*format, formatter.TableFormatKey))
	}
	return cmd
}

func stackRollbackCommand(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollback [OPTIONS] STACK [DEPLOY]", Short: "Return a stack to an earlier deploy", Args: cli.RequiresRangeArgs(1, 2),
		Long: "Return the services, images, secrets and configs of a stack to an earlier deploy. Data in volumes stays as it is.\n" +
			`DEPLOY is a number from "meshctl stack history". The default is the deploy before the last, unless that has failed.`,
	}
	var req report.RollbackRequest
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, stacks.DryRunUsage)
	quiet := cmd.Flags().BoolP("quiet", "q", false, "Suppress progress output")
	detach := cmd.Flags().BoolP("detach", "d", false, "Exit immediately instead of waiting for the services to converge")
	timeout := dockercmd.AddTimeoutFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if *timeout < 0 || *timeout > 0 && *detach {
			return errors.New("--timeout must be positive, and cannot be combined with --detach")
		}
		if len(args) > 1 {
			if req.Number, err = strconv.ParseUint(args[1], 10, 64); err != nil || req.Number == 0 {
				return fmt.Errorf(`%q is not the number of a deploy: see "meshctl stack history"`, args[1])
			}
		}
		changes, err := stacks.Rollback(cmd.Context(), dockerCLI, args[0], req)
		if err != nil || *detach || len(changes) == 0 {
			return err
		}
		return dockercmd.Waiting{Timeout: *timeout, Quiet: *quiet, Stack: args[0]}.For(cmd.Context(), dockerCLI, changes)
	}
	dockercmd.Confirm(dockerCLI, cmd, dockercmd.Named("stack"))
	return cmd
}
