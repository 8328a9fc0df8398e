package access

import (
	"errors"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/access/accessapi"
)

// Command returns "meshctl access".
func Command(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "access", Short: "Manage the users and roles of the remote API", Args: cli.NoArgs,
		RunE: command.ShowHelp(dockerCLI.Err()),
	}
	ls := &cobra.Command{Use: "ls [OPTIONS]", Aliases: []string{"list"}, Short: "List the credentials and trusts", Args: cli.NoArgs}
	format := ls.Flags().String("format", "table", terminal.FormatUsage)
	ls.RunE = func(cmd *cobra.Command, _ []string) error { return list(cmd.Context(), dockerCLI, *format) }
	whoami := &cobra.Command{Use: "whoami [OPTIONS]", Short: "Show your name and role", Args: cli.NoArgs}
	whoami.Flags().StringVar(format, "format", "table", terminal.FormatUsage)
	whoami.RunE = func(cmd *cobra.Command, _ []string) error { return showSelf(cmd.Context(), dockerCLI, *format) }
	root.AddCommand(accessAdd(dockerCLI), grantCommand(dockerCLI), ls, whoami, &cobra.Command{
		Use: "rm NAME|ID [NAME|ID...]", Aliases: []string{"remove"}, Args: cli.RequiresMinArgs(1),
		Short: "Remove a credential, all of a user, or a trust with its logins, and end their requests",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			for _, name := range args {
				err = errors.Join(err, remove(cmd.Context(), dockerCLI, name))
			}
			return err
		},
	}, &cobra.Command{
		Use: "ca", Short: "Print the certificate with which users verify the managers", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return showCA(cmd.Context(), dockerCLI) },
	})
	root.AddCommand(trustCommands(dockerCLI), loginCommand(dockerCLI))
	return root
}

func accessAdd(dockerCLI command.Cli) *cobra.Command {
	var req accessapi.AddCredential
	cmd := &cobra.Command{
		Use: "add [OPTIONS] NAME --role ROLE --certs DIR", Short: "Create a credential for a person or a program", Args: cli.ExactArgs(1),
		Long: `Create a credential for a person or a program. It works with docker, meshctl and Docker's SDKs, at the port that
"meshctl swarm update --api" opens. The key is created on this machine, and the cluster never gets it. The roles are:

  viewer    reads
  operator  also restarts, scales and rolls back
  deployer  does everything inside its stacks
  admin     is root on all nodes`,
	}
	cmd.Flags().StringVar(&req.Role, "role", "", "viewer, operator, deployer or admin")
	cmd.Flags().StringArrayVar(&req.Stacks, "stack", nil, "Limit the role to this `stack`; repeat it for several (default all)")
	expires := cmd.Flags().String("expires", "90d", "Time until the credential expires, such as 12h or 365d")
	dir := cmd.Flags().String("certs", "", "The `directory` for ca.pem, cert.pem and key.pem")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if req.Name = args[0]; req.Role == "" || *dir == "" {
			return errors.New("give a role and a directory, such as: --role viewer --certs ./certs")
		}
		req.Life, err = input.ParseLife(*expires)
		if err != nil {
			return err
		}
		return add(cmd.Context(), dockerCLI, req, *dir)
	}
	return cmd
}

// AddAPIFlags adds --api and --api-name to `swarm update`. They have a request of their own.
func AddAPIFlags(dockerCLI command.Cli, cmd *cobra.Command) {
	listen := cmd.Flags().String("api", "",
		`Port of the remote API, at which all managers serve the users of "meshctl access" over TLS, such as ":2376", or "off"`)
	names := cmd.Flags().StringSlice("api-name", nil, "All further DNS names and addresses under which users reach the managers")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var req accessapi.UpdateAPI
		others := cmd.Flags().NFlag()
		if cmd.Flags().Changed("api") {
			req.Listen, others = listen, others-1
		}
		if cmd.Flags().Changed("api-name") {
			req.Names, others = names, others-1
		}
		switch {
		case req == accessapi.UpdateAPI{}:
			return run(cmd, args)
		case others > 0:
			return errors.New("--api and --api-name cannot be combined with other options: use two commands")
		}
		return updateAPI(cmd.Context(), dockerCLI, req)
	}
}
