package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dashboard"
)

// dashboardUserCommand returns the commands for the users of a team's dashboard, which are in a file in dir.
func dashboardUserCommand(dockerCLI command.Cli, dir *string) *cobra.Command {
	root := &cobra.Command{
		Use: "user", Short: "Manage who may log in to a team's dashboard", Args: cli.NoArgs,
		Long: "Manage who may log in to a team's dashboard, on the machine where it runs. Changes take effect immediately, also for\n" +
			"users who are logged in.",
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var role, passwordFile string
	add := &cobra.Command{
		Use: "add [OPTIONS] USER", Short: "Add a user, or change role and password of an existing one", Args: cli.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(_ *cobra.Command, args []string) error {
			password, err := newPassword(args[0], passwordFile)
			if err != nil {
				return err
			}
			return dashboardUsers(*dir).Set(args[0], dashboard.Role(role), password)
		},
	}
	add.Flags().StringVar(&role, "role", string(dashboard.Viewer), `What the user may do: "viewer" sees the cluster, "admin" also changes it`)
	add.Flags().StringVar(&passwordFile, "password-file", "", `Read the password from a file, or from standard input if it is "-", instead of asking for it`)
	remove := &cobra.Command{
		Use: "rm USER [USER...]", Aliases: []string{"remove"}, Short: "Remove users", Args: cli.RequiresMinArgs(1),
		ValidArgsFunction: completeUsers(dir),
		RunE: func(_ *cobra.Command, names []string) error {
			var errs []error
			for _, name := range names {
				errs = append(errs, dashboardUsers(*dir).Remove(name))
			}
			return errors.Join(errs...)
		},
	}
	list := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List users", Args: cli.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			all, err := dashboardUsers(*dir).List()
			if err != nil {
				return err
			}
			t := tabwriter.NewWriter(dockerCLI.Out(), 0, 0, 3, ' ', 0)
			fmt.Fprintln(t, "USER\tROLE")
			for _, u := range all {
				fmt.Fprintf(t, "%s\t%s\n", printable(u.Name), u.Role)
			}
			return t.Flush()
		},
	}
	root.AddCommand(add, remove, list)
	return root
}

// completeUsers completes the names of users.
func completeUsers(dir *string) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		all, err := dashboardUsers(*dir).List()
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		var names []string
		for _, u := range all {
			names = append(names, u.Name)
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// newPassword reads a password from a file, or asks for it twice.
func newPassword(name, file string) (string, error) {
	var text []byte
	var err error
	switch file {
	case "":
		return askTwice("Password of "+name+": ", "--password-file")
	case "-":
		text, err = readAtMost(os.Stdin, "the password", maxPassphrase)
	default:
		text, err = readFile(file)
	}
	return strings.TrimRight(string(text), "\r\n"), err
}
