package web

import (
	"errors"
	"fmt"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/features/web/webapi"
	"github.com/meshd/meshd/meshd/routing"
)

// Command returns the commands for services that are reached by host name.
func Command(dockerCLI command.Cli) *cobra.Command {
	root := &cobra.Command{
		Use: "http", Short: "Show which services are reached by host name, and manage their certificates", Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.AddCommand(httpList(dockerCLI), httpTrace(dockerCLI), httpRoot(dockerCLI), httpRotateRoot(dockerCLI), httpRenew(dockerCLI), httpImport(dockerCLI))
	return root
}

func httpList(dockerCLI command.Cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "ls [OPTIONS]", Aliases: []string{"list"}, Args: cli.NoArgs,
		Short: "List the host names that this node serves, and what is wrong with them",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return list(cmd.Context(), dockerCLI, format)
		},
	}
	cmd.Flags().StringVar(&format, "format", "table", terminal.FormatUsage)
	return cmd
}

func httpTrace(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "trace URL", Args: cli.ExactArgs(1),
		Short: "Show which service, tasks and certificate the requests for a URL get on this node",
		RunE: func(cmd *cobra.Command, args []string) error {
			return trace(cmd.Context(), dockerCLI, args[0])
		},
	}
}

func httpRoot(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "root", Args: cli.NoArgs,
		Short: "Print the certificate of the swarm's own authority, for clients that have to trust it",
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := webapi.Status.Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
			if err != nil {
				return err
			}
			if s.Root == "" {
				return errors.New("the swarm issues no certificates itself: \"meshctl swarm update --acme internal\" changes that")
			}
			_, err = fmt.Fprint(dockerCLI.Out(), terminal.PrintableLines(s.Root)) // each node can replace it
			return err
		},
	}
}

func httpRenew(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "renew HOST", Args: cli.ExactArgs(1),
		Short: "Order a new certificate for a host name now, and wait for the result",
		RunE: func(cmd *cobra.Command, args []string) error {
			_, err := changeCertificates(cmd.Context(), dockerCLI, webapi.Renew, routing.Arguments{Host: args[0]})
			return err
		},
	}
}

func httpRotateRoot(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "rotate-root", Args: cli.NoArgs,
		Short: "Replace the root of the swarm's own authority and its certificates; clients must then trust the new root",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := changeCertificates(cmd.Context(), dockerCLI, webapi.RotateRoot, routing.Arguments{}); err != nil {
				return err
			}
			fmt.Fprintln(dockerCLI.Out(), `The root was replaced. Remove the old one from all clients, and give them the output of "meshctl http root".`)
			return nil
		},
	}
}

func httpImport(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "import FILE|-", Args: cli.ExactArgs(1),
		Short: "Import the certificates in Traefik's acme.json",
		RunE: func(cmd *cobra.Command, args []string) error {
			return importCertificates(cmd.Context(), dockerCLI, args[0])
		},
	}
}
