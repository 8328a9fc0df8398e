package main

import (
	"fmt"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/dockercmd"
	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/nodes"
	"github.com/meshd/meshd/cmd/meshctl/volumes"
	"github.com/meshd/meshd/meshd/report"
)

// extendNode adds commands to Docker's `node`.
func extendNode(dockerCLI command.Cli, all []*cobra.Command) {
	node := dockercmd.Find(all, "node")
	upgrade := nodeUpgrade(dockerCLI)
	upgrade.ValidArgsFunction = dockercmd.SiblingCompletion(node, "inspect")
	dockercmd.ShowVersions(dockerCLI, dockercmd.Find(node.Commands(), "ls"))
	node.AddCommand(nodeAdd(dockerCLI), nodeAllow(dockerCLI), upgrade)
	volumes.ExtendNodes(dockerCLI, node, dockercmd.Find(all, "swarm"))
}

const sshHelp = "Run this command on a manager, or on any computer whose context points to one. Under sudo, it uses the ssh keys, agent\n" +
	"and configuration of the user who ran sudo, and then those of root."

func nodeAdd(dockerCLI command.Cli) *cobra.Command {
	var o nodes.AddOptions
	cmd := &cobra.Command{
		Use:   "add [OPTIONS] [USER@]HOST [[USER@]HOST...]",
		Short: "Set up other machines over ssh, and let them join the swarm",
		Long: "Set up other machines over ssh, and let them join the swarm. Each needs a Docker Engine, and a user that is root or may\n" +
			"use sudo without a password. With --package, meshd is installed or upgraded there first. Then \"meshctl setup --yes\"\n" +
			"runs there, see its --help. The node's label mesh.ssh records the host for \"meshctl node upgrade\".\n\n" + sshHelp,
		Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, hosts []string) error {
			return nodes.Add(cmd.Context(), dockerCLI, hosts, o)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&o.Package, "package", "", "`File` or URL of the .deb or .rpm of meshd to install there")
	cmd.Flags().StringVar(&o.AdvertiseAddr, "advertise-addr", "", "`Address` or interface at which other nodes reach the new one")
	cmd.Flags().BoolVar(&o.Manager, "manager", false, "Add them as managers")
	cmd.Flags().BoolVar(&o.BesideSwarm, "beside-swarm", false, "Let meshd work there beside a Docker swarm (default if it does so on this manager)")
	return cmd
}

func nodeAllow(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use:   "allow ADDRESS [ADDRESS...]",
		Short: "Open this node's firewall for a machine that is about to join",
		Long: "Open this node's firewall for a machine that is about to join. meshd opens its ports only for the nodes of the swarm.\n" +
			"This adds an IP address for an hour, or until meshd restarts. Once the machine has joined, it needs no exception.",
		Args: cli.RequiresMinArgs(1),
		RunE: func(cmd *cobra.Command, addrs []string) error {
			if err := nodes.Allow(cmd.Context(), dockerCLI.Client(), addrs); err != nil {
				return err
			}
			_, err := fmt.Fprintf(dockerCLI.Out(), "This node accepts %s for an hour, unless a rule of your firewall denies it.\n", strings.Join(addrs, ", "))
			return err
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
}

func nodeUpgrade(dockerCLI command.Cli) *cobra.Command {
	var o nodes.UpgradeOptions
	cmd := &cobra.Command{
		Use:   "upgrade --package FILE [NODE...]",
		Short: "Upgrade meshd on one node after the other, over ssh",
		Long: "Upgrade meshd on one node after the other, over ssh. Managers come first and the leader is the last of them, because newer\n" +
			"managers understand older workers, not the reverse. The next node follows when the upgraded one is back in the swarm. If one\n" +
			"does not come back within a minute, the upgrade stops there. Tasks and connections go on. Without a NODE, all nodes are\n" +
			"upgraded; those that are down make it fail before it begins. A changed /etc/default/meshd is kept.\n\n" +
			"Before it changes anything, it logs in to each node. It tries the [USER@]HOST in the node's label mesh.ssh, the node's\n" +
			"address and its host name. With an ssh:// context, it also tries the address through that manager.\n\n" + sshHelp + "\n\n" +
			"It then checks the cluster against the release of this meshctl. It refuses if a node runs a meshd from before the previous\n" +
			"release, or if the level is below that release's. It also stops if a changed default affects the cluster, unless you add\n" +
			"--force. Each finding says what to do.\n\n" +
			"The level of the swarm is held until all nodes are upgraded, so that they can go back. See \"meshctl swarm level --help\".",
		RunE: func(cmd *cobra.Command, refs []string) error {
			return nodes.Upgrade(cmd.Context(), dockerCLI, refs, o)
		},
	}
	cmd.Flags().StringVar(&o.Package, "package", "", "`File` or URL of the .deb or .rpm of the version to install")
	cmd.Flags().StringVar(&o.User, "user", "", "`User` on the nodes: root, or one who may use sudo without a password (default: that of the label, the context or your ssh configuration, then root)")
	cmd.Flags().BoolVar(&o.Check, "check", false, "Only check the cluster; exit with 3 if it is not ready, or a changed default affects it")
	cmd.Flags().BoolVar(&o.Force, "force", false, "Upgrade even if a changed default affects the cluster")
	cmd.Flags().StringVar(&o.Trusted, trustedFlag, "", trustedHelp)
	cmd.MarkFlagsOneRequired("package", "check")
	cmd.MarkFlagsMutuallyExclusive("check", "force")
	return cmd
}

// shutdownCommand returns the command that meshd-shutdown.service runs.
func shutdownCommand(dockerCLI command.Cli) *cobra.Command {
	return &cobra.Command{
		Use: "shutdown", Short: "Stop this node's tasks gracefully, before the machine shuts down", Args: cli.NoArgs,
		Long: "Stop this node's tasks gracefully, before the machine shuts down. Other nodes take them over. Each task is stopped\n" +
			"after no node sends it new connections. The command returns when all tasks have stopped.\n\n" +
			"The node gets no tasks until its meshd is started again. meshd-shutdown.service runs this command when the machine\n" +
			"reboots or powers off.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := report.ShutDown.Do(cmd.Context(), meshapi.New(dockerCLI.Client()))
			return err
		},
	}
}
