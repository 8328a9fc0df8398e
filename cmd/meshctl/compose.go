package main

import (
	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/compose"
)

// composeCommand returns the commands that run a Compose project as a stack.
func composeCommand(dockerCLI command.Cli) *cobra.Command {
	cmd := &cobra.Command{Use: "compose", Short: "Run a Compose project as a stack", Args: cli.NoArgs, RunE: command.ShowHelp(dockerCLI.Err())}
	project := &compose.Options{Stdin: cmd.InOrStdin}
	project.AddFlags(cmd.Flags()) // they precede the subcommand, because "logs -f" and "run -p" mean other things
	cmd.AddCommand(composeUpCommand(dockerCLI, project), composeConfigCommand(dockerCLI, project))
	cmd.AddCommand(composeStack{dockerCLI, project}.commands()...)
	return cmd
}
