package main

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/orchestrator/label"
)

// extendSwarm adds features to Docker's swarm commands that Docker Swarm does not have.
func extendSwarm(dockerCLI command.Cli, commands []*cobra.Command) {
	swarm := findCommand(commands, "swarm")
	swarm.RemoveCommand(findCommand(swarm.Commands(), "init"), findCommand(swarm.Commands(), "update"))
	swarm.AddCommand(initCommand(dockerCLI), updateCommand(dockerCLI), levelCommand(dockerCLI), rotateKeysCommand(dockerCLI), backupCommand(dockerCLI), backupsCommand(dockerCLI), restoreCommand(dockerCLI))
}

// dockerSwarmCommand returns Docker's `swarm init` or `swarm update`, with meshd's default in its help.
func dockerSwarmCommand(dockerCLI command.Cli, name string) *cobra.Command {
	cmd := findCommand(findCommand(dockerCommands(dockerCLI), "swarm").Commands(), name)
	cmd.Flag("dispatcher-heartbeat").DefValue = "1s"
	return cmd
}

// initCommand returns Docker's `swarm init` with the flag --encrypt, which also prints how to set up another machine. Docker's command cannot set
// labels.
func initCommand(dockerCLI command.Cli) *cobra.Command {
	there := &cliWithClient{Cli: dockerCLI}
	cmd := dockerSwarmCommand(there, "init")
	run := cmd.RunE
	which := cmd.Flags().String("encrypt", "", `Which networks are encrypted: those with "--opt encrypted" ("opt-in"), or also the mesh network and all others ("all") (default: setting of the node's daemon)`)
	cmd.MarkFlagsMutuallyExclusive("encrypt", "force-new-cluster")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("encrypt") {
			there.client = encryptingAPI{dockerCLI.Client(), *which}
		}
		if err := run(cmd, args); err != nil {
			return err
		}
		showSetupLine(cmd.Context(), dockerCLI)
		return nil
	}
	return cmd
}

// showSetupLine prints how to prepare another machine and let it join. It prints nothing after an error, since the swarm exists.
func showSetupLine(ctx context.Context, dockerCLI command.Cli) {
	if join, token, err := joinArgs(ctx, dockerCLI.Client(), false); err == nil {
		fmt.Fprintf(dockerCLI.Out(), "To set up another machine with a Docker Engine and add it in one go, install the package meshd there and run:\n\n"+
			"    meshctl setup %s --token %s\n\nIf this machine has a firewall, first run here: meshctl node allow ADDRESS\n\n"+
			"Or do all of that from here, over ssh: meshctl node add --package FILE [USER@]HOST\n\n", strings.Join(join, " "), token)
	}
}

// encryptingAPI adds the label for --encrypt to new swarms.
type encryptingAPI struct {
	client.APIClient
	which string
}

// SwarmInit implements client.APIClient.
func (e encryptingAPI) SwarmInit(ctx context.Context, o client.SwarmInitOptions) (client.SwarmInitResult, error) {
	if e.which != "all" && e.which != "opt-in" {
		return client.SwarmInitResult{}, fmt.Errorf("--encrypt %q: want all or opt-in", e.which)
	}
	o.Spec.Labels = map[string]string{label.Encrypt: e.which}
	return e.APIClient.SwarmInit(ctx, o)
}

// updateCommand returns Docker's `swarm update` with flags for what meshd keeps in labels of the swarm.
func updateCommand(dockerCLI command.Cli) *cobra.Command {
	there := &cliWithClient{Cli: dockerCLI}
	cmd := dockerSwarmCommand(there, "update")
	run := cmd.RunE
	labels := map[string]string{"max-tasks": label.MaxTasks, "max-nodes": label.MaxNodes, "acme": label.ACME, "acme-email": label.ACMEEmail, "acme-eab": label.ACMEBinding, "http-proxies": label.HTTPProxies, "traefik-labels": label.Traefik, "volumes": label.Volume}
	cmd.Flags().Uint64("max-tasks", 0, "Maximum number of tasks that all services together may request (default 200000)")
	cmd.Flags().Uint64("max-nodes", 0, "Maximum number of nodes, including those that are down (default 10000)")
	cmd.Flags().String("acme", "", `Who issues certificates for services with the label mesh.http.host: the URL of an ACME directory, "internal" (the swarm itself) or "off" (default Let's Encrypt)`)
	cmd.Flags().String("acme-email", "", "Address of the account there")
	cmd.Flags().String("acme-eab", "", "Name of the secret with key_id and hmac_key, if the authority needs external account binding")
	cmd.Flags().String("http-proxies", "", "Networks of load balancers and proxies in front of the nodes, which say who a client is")
	cmd.Flags().String("traefik-labels", "", "Serve services by host name that have labels for Traefik: on, all (also without traefik.enable=true) or off (default off)")
	cmd.Flags().String("volumes", "", `What a task does if the node with its volume cannot take it: wait ("pinned"), or start elsewhere with an empty volume ("anywhere")`)
	roots := cmd.Flags().String("acme-roots", "", "File of PEM certificates that the directory's own one is checked with (default those of the system)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		added := map[string]string{}
		if *roots != "" {
			text, err := os.ReadFile(*roots)
			if err != nil {
				return err
			}
			added[label.ACMERoots] = string(text)
		}
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if label := labels[f.Name]; label != "" {
				added[label] = f.Value.String()
			}
		})
		if len(added) > 0 {
			there.client = labellingAPI{dockerCLI.Client(), added}
		}
		return run(cmd, args)
	}
	return cmd
}

// labellingAPI adds labels to updates of the swarm.
type labellingAPI struct {
	client.APIClient
	labels map[string]string
}

// SwarmUpdate implements client.APIClient.
func (l labellingAPI) SwarmUpdate(ctx context.Context, o client.SwarmUpdateOptions) (client.SwarmUpdateResult, error) {
	labels := maps.Clone(o.Spec.Labels)
	if labels == nil {
		labels = map[string]string{}
	}
	maps.Copy(labels, l.labels)
	o.Spec.Labels = labels
	return l.APIClient.SwarmUpdate(ctx, o)
}

func rotateKeysCommand(dockerCLI command.Cli) *cobra.Command {
	var every time.Duration
	cmd := &cobra.Command{
		Use: "rotate-keys [--every DURATION]", Short: "Rotate the keys of encrypted networks on all nodes", Args: cli.NoArgs,
		Long: "Rotate the keys of encrypted networks on all nodes. Each node creates its own key. Two nodes switch when both have\n" +
			"their new keys, so no packet is lost. By default, keys are rotated automatically every day.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			query := url.Values{}
			if every != 0 {
				query.Set("every", every.String())
			}
			_, err := newMeshClient(dockerCLI.Client()).do(cmd.Context(), http.MethodPost, "/mesh/keys/rotate", query)
			return err
		},
	}
	cmd.Flags().DurationVar(&every, "every", 0, "Set the interval of the automatic rotation instead of rotating now")
	return cmd
}
