package forward

import (
	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
)

// Command returns the command that forwards local ports to services. dockers are Docker's commands.
func Command(dockerCLI command.Cli, dockers []*cobra.Command) *cobra.Command {
	services := dockercmd.SiblingCompletion(dockercmd.Find(dockers, "service"), "ps")
	return &cobra.Command{
		Use: "forward [LOCALPORT:]SERVICE[.SLOT]:PORT...", Short: "Reach a port of a service from this computer", Args: cli.RequiresMinArgs(1),
		Long: "Reach a TCP port of a service from this computer, without publishing it. The command listens on the loopback address until you\n" +
			"stop it, and passes each connection through a manager to a healthy task. LOCALPORT is PORT by default, and 0 chooses a free one.",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			names, directive := services(cmd, args, typed)
			return names, directive | cobra.ShellCompDirectiveNoSpace
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return Run(cmd.Context(), dockerCLI.Client(), args, dockerCLI.Out(), dockerCLI.Err())
		},
	}
}
