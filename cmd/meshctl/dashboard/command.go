package dashboard

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/access"
)

// Command returns the command that serves the dashboard, and those for its users.
func Command(dockerCLI command.Cli) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use: "dashboard [OPTIONS]", Short: "Open the cluster's dashboard in a browser", Args: cli.NoArgs,
		Long: "Open the cluster's dashboard in a browser, or print its URL if there is no browser. Only you can use it, until you stop the\n" +
			"command. Connect to a manager, for example with --host ssh://root@manager.\n\n" +
			"With --listen it is there for a team, with a login: add users with \"meshctl dashboard user add\" before. Without --tls-cert\n" +
			"it makes its own certificate and prints the fingerprint. On a loopback address it serves HTTP, for a proxy in front.\n" +
			"People can also sign in with the issuers of \"meshctl access trust oidc\".",
		RunE: func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), dockerCLI, o) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Listen, "listen", "", "Serve a team at this address, such as :8443")
	flags.StringVar(&o.Cert, "tls-cert", "", "File with the certificate of the team's dashboard")
	flags.StringVar(&o.Key, "tls-key", "", "File with the certificate's key")
	flags.StringVar(&o.External, "external-url", "", "URL of a proxy in front that has TLS, such as https://dashboard.example.com")
	flags.BoolVar(&o.NoBrowser, "no-browser", false, "Only print the URL")
	cmd.PersistentFlags().StringVar(&o.Dir, "dir", Dir(), "Directory with the users and the dashboard's own certificate")
	cmd.MarkFlagsRequiredTogether("tls-cert", "tls-key")
	cmd.AddCommand(dashboardUserCommand(dockerCLI, &o.Dir))
	return cmd
}

// Dir returns the default directory for users and certificate.
func Dir() string {
	if own, err := os.UserConfigDir(); err == nil && os.Geteuid() != 0 {
		return filepath.Join(own, "meshd", "dashboard")
	}
	return "/etc/meshd/dashboard"
}

// dashboardUserCommand returns the commands for the users of a team's dashboard, which are in a file in dir.
func dashboardUserCommand(dockerCLI command.Cli, dir *string) *cobra.Command {
	root := &cobra.Command{
		Use: "user", Short: "Manage who may log in to a team's dashboard", Args: cli.NoArgs,
		Long: "Manage who may log in to a team's dashboard, on the machine where it runs. Changes take effect immediately, also for\n" +
			"users who are logged in.",
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	var role, passwordFile string
	var stacks []string
	add := &cobra.Command{
		Use: "add [OPTIONS] USER", Short: "Add a user, or change role and password of an existing one", Args: cli.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(_ *cobra.Command, args []string) error {
			password, err := terminal.NewPassword(args[0], passwordFile)
			if err != nil {
				return err
			}
			return UsersIn(*dir).set(args[0], access.Role(role), password, stacks...)
		},
	}
	add.Flags().StringVar(&role, "role", string(access.Viewer), `What the user may do: "viewer", "operator", "deployer" or "admin"`)
	add.Flags().StringArrayVar(&stacks, "stack", nil, "Limit the role to this stack; repeat it for several")
	add.Flags().StringVar(&passwordFile, "password-file", "", `Read the password from a file, or from standard input if it is "-", instead of asking for it`)
	remove := &cobra.Command{
		Use: "rm USER [USER...]", Aliases: []string{"remove"}, Short: "Remove users", Args: cli.RequiresMinArgs(1),
		ValidArgsFunction: completeUsers(dir),
		RunE: func(_ *cobra.Command, names []string) error {
			var errs []error
			for _, name := range names {
				errs = append(errs, UsersIn(*dir).remove(name))
			}
			return errors.Join(errs...)
		},
	}
	list := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List users", Args: cli.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			all, err := UsersIn(*dir).List()
			if err != nil {
				return err
			}
			t := tabwriter.NewWriter(dockerCLI.Out(), 0, 0, 3, ' ', 0)
			fmt.Fprintln(t, "USER\tROLE")
			for _, u := range all {
				fmt.Fprintf(t, "%s\t%s\n", terminal.Printable(u.Name), strings.TrimSuffix(string(u.Role)+" of "+u.Stacks, " of "))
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
		all, err := UsersIn(*dir).List()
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
