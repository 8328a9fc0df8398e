package main

import (
	"net/http"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"
)

// shutdownCommand returns the command that meshd-shutdown.service runs.
func shutdownCommand(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "shutdown", Short: "Stop this node's tasks gracefully, before the machine shuts down", Args: cli.NoArgs,
		Long: "Stop this node's tasks gracefully, before the machine shuts down. Other nodes take them over. Each task is stopped\n" +
			"after no node sends it new connections. The command returns when all tasks have stopped.\n\n" +
			"The node gets no tasks until its meshd is started again. meshd-shutdown.service runs this command when the machine\n" +
			"reboots or powers off.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := newMeshClient(dockerCLI.Client()).do(cmd.Context(), http.MethodPost, "/mesh/shutdown", nil)
			return err
		},
	}
}
