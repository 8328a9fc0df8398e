package dockercmd

import (
	"context"
	"fmt"
	"maps"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/orchestrator/label"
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

// EncryptingAPI adds the label for --encrypt to new swarms.
type EncryptingAPI struct {
	client.APIClient
	Which string
}

// SwarmInit implements client.APIClient.
func (e EncryptingAPI) SwarmInit(ctx context.Context, o client.SwarmInitOptions) (client.SwarmInitResult, error) {
	if e.Which != "all" && e.Which != "opt-in" {
		return client.SwarmInitResult{}, fmt.Errorf("--encrypt %q: want all or opt-in", e.Which)
	}
	o.Spec.Labels = map[string]string{label.Encrypt: e.Which}
	return e.APIClient.SwarmInit(ctx, o)
}

// LabellingAPI adds labels to updates of the swarm.
type LabellingAPI struct {
	client.APIClient
	Labels map[string]string
}

// SwarmUpdate implements client.APIClient.
func (l LabellingAPI) SwarmUpdate(ctx context.Context, o client.SwarmUpdateOptions) (client.SwarmUpdateResult, error) {
	labels := maps.Clone(o.Spec.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	maps.Copy(labels, l.Labels)
	o.Spec.Labels = labels
	return l.APIClient.SwarmUpdate(ctx, o)
}
