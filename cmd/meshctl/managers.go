package main

import (
	"fmt"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

// warnAboutManagers makes the commands that add nodes or change the swarm or its managers print the warnings of
// the daemon (GET /info), for example about an even number.
func warnAboutManagers(dockerCLI command.Cli, all []*cobra.Command) {
	for group, names := range map[string][]string{"node": {"promote", "demote"}, "swarm": {"init", "join", "update"}} {
		for _, name := range names {
			findCommand(findCommand(all, group).Commands(), name).PostRunE = func(cmd *cobra.Command, _ []string) error {
				info, err := dockerCLI.Client().Info(cmd.Context(), client.InfoOptions{})
				if err != nil {
					return nil // the command itself has succeeded
				}
				for _, w := range info.Info.Swarm.Warnings {
					fmt.Fprintln(dockerCLI.Err(), "WARNING: "+w)
				}
				return nil
			}
		}
	}
}
