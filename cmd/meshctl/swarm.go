package main

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/nodes"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// extendSwarm adds features to Docker's swarm commands that Docker Swarm does not have.
func extendSwarm(dockerCLI command.Cli, commands []*cobra.Command) {
	swarm := dockercmd.Find(commands, "swarm")
	swarm.RemoveCommand(dockercmd.Find(swarm.Commands(), "init"), dockercmd.Find(swarm.Commands(), "join-token"), dockercmd.Find(swarm.Commands(), "update"))
	swarm.AddCommand(initCommand(dockerCLI), joinTokenCommand(dockerCLI), updateCommand(dockerCLI),
		levelCommand(dockerCLI), rotateKeysCommand(dockerCLI))
	swarm.AddCommand(reconnectCommand(dockerCLI))
	dockercmd.Find(commands, "network").AddCommand(encryptCommand(dockerCLI))
}

// dockerSwarmCommand returns a subcommand of Docker's `swarm`, with meshd's default in its help.
func dockerSwarmCommand(dockerCLI command.Cli, name string) *cobra.Command {
	cmd := dockercmd.Find(dockercmd.Find(dockercmd.All(dockerCLI), "swarm").Commands(), name)
	if heartbeat := cmd.Flag("dispatcher-heartbeat"); heartbeat != nil {
		heartbeat.DefValue = "1s"
	}
	return cmd
}

func joinTokenCommand(dockerCLI command.Cli) *cobra.Command {
	return dockerSwarmCommand(nodes.JoinCLI{Cli: dockerCLI}, "join-token")
}

const (
	trustedFlag = "trusted-subnets"
	trustedHelp = "Comma-separated `subnets` in which two nodes do not encrypt their traffic, or \"none\""
)

// initCommand returns Docker's `swarm init` with the flags for encryption. Docker's command cannot set labels.
func initCommand(dockerCLI command.Cli) *cobra.Command {
	there := &dockercmd.CLI{Cli: nodes.JoinCLI{Cli: dockerCLI}}
	cmd := dockerSwarmCommand(there, "init")
	run := cmd.RunE
	which := cmd.Flags().String("encrypt", "", `Which networks stay encrypted in trusted subnets: those with "--opt encrypted" ("opt-in"), `+
		`or also the ingress network and all others ("all") (default: setting of the node's daemon)`)
	trusted := cmd.Flags().String(trustedFlag, "", trustedHelp)
	cmd.MarkFlagsMutuallyExclusive("encrypt", "force-new-cluster")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		labels := map[string]string{}
		if cmd.Flags().Changed("encrypt") {
			if *which != "all" && *which != "opt-in" {
				return fmt.Errorf("--encrypt %q: want all or opt-in", *which)
			}
			labels[label.Encrypt] = *which
		}
		if *trusted != "" {
			labels[label.Trusted] = *trusted
		}
		if len(labels) > 0 {
			there.API = dockercmd.LabellingAPI{APIClient: dockerCLI.Client(), Labels: labels}
		}
		return run(cmd, args)
	}
	return cmd
}

// updateCommand returns Docker's `swarm update` with flags for what meshd keeps in labels of the swarm.
func updateCommand(dockerCLI command.Cli) *cobra.Command {
	there := &dockercmd.CLI{Cli: dockerCLI}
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
	labels["log-limit"] = label.LogLimit
	cmd.Flags().String("log-limit", "",
		`Size of a new task's log if neither its service nor its engine limits it, or "off" (default `+label.DefaultLogLimit+")")
	labels["metadata"], labels["old-ports"] = label.Metadata, label.OldPorts
	cmd.Flags().String("metadata", "", `Whether tasks reach the cloud's metadata service only with a rule ("restricted"), or always ("open")`)
	cmd.Flags().String("old-ports", "", `Whether ports from before release 0.8 still pass the nodes' firewalls: "keep" or "close"`)
	labels[trustedFlag] = label.Trusted
	cmd.Flags().String(trustedFlag, "", trustedHelp)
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
			there.API = dockercmd.LabellingAPI{APIClient: dockerCLI.Client(), Labels: added}
		}
		return run(cmd, args)
	}
	return cmd
}

func reconnectCommand(dockerCLI command.Cli) *cobra.Command {
	var r report.ReconnectRequest
	cmd := &cobra.Command{
		Use: "reconnect [OPTIONS] [ADDRESS...]", Short: "Bring this node back after addresses have changed or certificates have expired",
		Long: "Bring this node back after addresses have changed or certificates have expired. Run it on each node, managers first. If the\n" +
			"addresses have changed, name the new ones of all nodes. The command fails while this node is not connected, which is normal\n" +
			"until it has run on most managers. The node then keeps trying for an hour.",
		RunE: func(cmd *cobra.Command, addrs []string) error {
			r.Nodes = addrs
			if _, err := report.Reconnect.Call(cmd.Context(), meshapi.New(dockerCLI.Client()), r); err != nil {
				return err
			}
			if len(addrs) > 0 {
				fmt.Fprintf(dockerCLI.Out(), "This node's firewall accepts %s for an hour.\n", strings.Join(addrs, ", "))
			}
			_, err := fmt.Fprintln(dockerCLI.Out(), "This node is connected.")
			return err
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&r.AdvertiseAddr, "advertise-addr", "", "New address or interface at which other nodes reach this one")
	cmd.Flags().StringVar(&r.DataPathAddr, "data-path-addr", "", "New address or interface for the traffic of containers")
	return cmd
}

func rotateKeysCommand(dockerCLI command.Cli) *cobra.Command {
	var every time.Duration
	cmd := &cobra.Command{
		Use: "rotate-keys [--every DURATION]", Short: "Rotate the WireGuard keys of all nodes", Args: cli.NoArgs,
		Long: "Rotate the WireGuard keys of all nodes. Each node creates its own key. Two nodes switch when both have\n" +
			"their new keys, so no packet is lost. By default, keys are rotated automatically every day.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			query := url.Values{}
			if every != 0 {
				query.Set("every", every.String())
			}
			_, err := report.RotateKeys.Query(query).Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
			return err
		},
	}
	cmd.Flags().DurationVar(&every, "every", 0, "Set the interval of the automatic rotation instead of rotating now")
	return cmd
}

func levelCommand(dockerCLI command.Cli) *cobra.Command {
	var hold, release bool
	cmd := &cobra.Command{
		Use: "level [--hold | --release]", Short: "Show the level of the swarm, or keep it from rising", Args: cli.NoArgs,
		Long: "Show the level of the swarm, or keep it from rising. The level decides which features the swarm has. It rises when all\n" +
			"managers have a version of meshd that supports the next one, and then they cannot go back to an earlier version. Hold\n" +
			"the level before an upgrade to keep that possible.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			holder, done := report.HeldByAdministrator, "The level is held."
			switch {
			case release:
				holder, done = "", "The level is released. It rises when all managers support a higher one."
			case !hold:
				return nodes.ShowLevel(cmd.Context(), dockerCLI)
			}
			if _, err := nodes.ChangeHold(cmd.Context(), dockerCLI.Client(), func(string) string { return holder }); err != nil {
				return err
			}
			fmt.Fprintln(dockerCLI.Out(), done)
			return nil
		},
	}
	cmd.Flags().BoolVar(&hold, "hold", false, "Keep the level from rising")
	cmd.Flags().BoolVar(&release, "release", false, "Let the level rise again")
	cmd.MarkFlagsMutuallyExclusive("hold", "release")
	return cmd
}

func encryptCommand(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "encrypt NETWORK", Short: "Encrypt a network also within trusted subnets", Args: cli.ExactArgs(1),
		Long: "Encrypt a network also within trusted subnets, as if it had been created with \"--opt encrypted\". Its tasks keep running.\n" +
			"This cannot be undone.",
		RunE: func(cmd *cobra.Command, args []string) error {
			request := report.EncryptRequest{Network: args[0]}
			if _, err := report.EncryptNetwork.Call(cmd.Context(), meshapi.New(dockerCLI.Client()), request); err != nil {
				return err
			}
			_, err := fmt.Fprintln(dockerCLI.Out(), args[0])
			return err
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
}
