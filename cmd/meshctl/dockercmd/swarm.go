package dockercmd

import (
	"context"
	"fmt"
	"maps"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

// WarnAboutManagers makes the commands that add nodes or change the swarm or its managers print the warnings of
// the daemon (GET /info), for example about an even number.
func WarnAboutManagers(dockerCLI command.Cli, all []*cobra.Command) {
	for group, names := range map[string][]string{"node": {"promote", "demote"}, "swarm": {"init", "join", "update"}} {
		for _, name := range names {
			Find(Find(all, group).Commands(), name).PostRunE = func(cmd *cobra.Command, _ []string) error {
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

// LabellingAPI adds labels to new swarms, and to updates of the swarm.
type LabellingAPI struct {
	client.APIClient
	Labels map[string]string
}

// SwarmInit implements client.APIClient.
func (l LabellingAPI) SwarmInit(ctx context.Context, o client.SwarmInitOptions) (client.SwarmInitResult, error) {
	o.Spec.Labels = l.with(o.Spec.Labels)
	return l.APIClient.SwarmInit(ctx, o)
}

// SwarmUpdate implements client.APIClient.
func (l LabellingAPI) SwarmUpdate(ctx context.Context, o client.SwarmUpdateOptions) (client.SwarmUpdateResult, error) {
	o.Spec.Labels = l.with(o.Spec.Labels)
	return l.APIClient.SwarmUpdate(ctx, o)
}

func (l LabellingAPI) with(others map[string]string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, others)
	maps.Copy(labels, l.Labels)
	return labels
}
