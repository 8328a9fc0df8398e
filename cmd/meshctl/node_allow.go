package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
)

func nodeAllow(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use:   "allow ADDRESS [ADDRESS...]",
		Short: "Open this node's firewall for a machine that is about to join",
		Long: "Open this node's firewall for a machine that is about to join. meshd opens its ports only for the nodes of the swarm.\n" +
			"This adds an IP address for an hour, or until meshd restarts. Once the machine has joined, it needs no exception.",
		Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, addrs []string) error {
			if err := allowNodes(cmd.Context(), dockerCLI.Client(), addrs); err != nil {
				return err
			}
			_, err := fmt.Fprintf(dockerCLI.Out(), "This node accepts %s for an hour, unless a rule of your firewall denies it.\n", strings.Join(addrs, ", "))
			return err
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
}

func allowNodes(ctx context.Context, api client.APIClient, addrs []string) error {
	_, err := newMeshClient(api).do(ctx, http.MethodPost, "/mesh/firewall/allow", url.Values{"address": addrs})
	return err
}
