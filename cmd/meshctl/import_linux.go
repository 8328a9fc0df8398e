package main

import (
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/importer"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
)

func importCommand(dockerCLI command.Cli) *cobra.Command {
	var o importer.Options
	cmd := &cobra.Command{
		Use: "import [OPTIONS]", Short: "Move services from a Docker swarm on the same machines to this one", Args: cli.NoArgs,
		Long: "Move services from a Docker swarm on the same machines to this one, with their networks, secrets, configs and node labels.\n" +
			"Run it on a machine that is a manager of both. It shows what moves and how, and asks before it begins.\n\n" +
			"Services start here beside the old ones. Published ports route to the new tasks as soon as these are ready, and no request is\n" +
			"lost. Services that write to a volume stop first, and start where the volume is. The Docker swarm keeps everything until\n" +
			"--finish, and --revert goes back until then.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			from, err := client.New(client.WithHost(o.From))
			if err != nil {
				return fmt.Errorf("--from: %w", err)
			}
			defer from.Close() //nolint:errcheck // all answers are complete
			return importer.Run(cmd.Context(), dockerCLI, from, o)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	flags := cmd.Flags()
	flags.StringVar(&o.From, "from", "unix:///var/run/docker.sock", "`Address` of the Docker Engine that is a manager of the old swarm")
	flags.StringArrayVar(&o.Selection.Only, "only", nil, "Move only this `stack` or service; may be repeated")
	flags.BoolVar(&o.Selection.Apart, "apart", false, "Move services also without others that share a network or volume with them")
	flags.BoolVar(&o.DryRun, "dry-run", false, "Only show the plan")
	flags.BoolVarP(&o.Yes, "yes", "y", false, "Do not ask for a confirmation")
	flags.BoolVar(&o.IgnoreRules, meshapi.IgnoreRulesFlag, false, meshapi.IgnoreRulesUsage)
	flags.BoolVar(&o.Revert, "revert", false, "Go back: let the old swarm serve again, and remove the services here")
	flags.BoolVar(&o.Finish, "finish", false, "Remove services from the old swarm that have moved")
	flags.BoolVar(&o.RegistryAuth, "with-registry-auth", false, "Give the nodes your credentials for the registries of the images")
	flags.DurationVar(&o.Timeout, "timeout", 5*time.Minute, "How long a service may take to start; afterwards it goes back")
	cmd.MarkFlagsMutuallyExclusive("revert", "finish")
	return cmd
}

// handOverCommand returns the command that reads secrets inside the old swarm; see importer.HandOver.
func handOverCommand() *cobra.Command {
	return &cobra.Command{
		Use: importer.HandOverCommand + " [KEY]", Short: "Encrypt the secrets of this container for an import", Args: cli.RequiresMaxArgs(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return importer.HandOver(cmd.OutOrStdout(), args[0])
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM)
			defer stop()
			<-ctx.Done()
			return nil
		},
	}
}
