package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/cmd/meshctl/input"
	"github.com/meshd/meshd/cmd/meshctl/machine"
	"github.com/meshd/meshd/meshd/setup"
)

func setupCommand(dockerCLI command.Cli) *cobra.Command {
	var o machine.Options
	var undo bool
	join := client.SwarmJoinOptions{ListenAddr: "0.0.0.0:2377"} // as Docker's swarm join
	cmd := &cobra.Command{
		Use:   "setup [OPTIONS]",
		Short: "Prepare this machine for meshd",
		Long: "Prepare this machine for meshd: check it, show what has to change, and change it after a confirmation. This covers\n" +
			"options of the Docker Engine and systemd's services. Run it again at any time: it only\n" +
			"changes what is missing. --undo restores what was there before.",
		Args: cli.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if os.Geteuid() != 0 {
				return errors.New("run it as root: it changes settings of this machine")
			}
			s := setup.New(func(title string) { fmt.Fprintln(dockerCLI.Out(), "-", title) })
			if undo {
				return machine.Undo(cmd.Context(), dockerCLI, s, o.DockerSocket)
			}
			if len(join.RemoteAddrs) > 0 != (join.JoinToken != "") {
				return errors.New("--join and --token belong together")
			}
			if join.AdvertiseAddr != "" && len(join.RemoteAddrs) == 0 {
				return errors.New("--advertise-addr needs --join")
			}
			if join.JoinToken == "-" {
				token, err := input.ReadAtMost(dockerCLI.In(), "the join token", input.MaxPassphrase)
				if err != nil {
					return err
				}
				join.JoinToken = strings.TrimSpace(string(token))
			}
			o.SocketChosen = cmd.Flags().Changed("docker-socket")
			if err := machine.Setup(cmd.Context(), dockerCLI, s, o); err != nil || o.DryRun {
				return err
			}
			return machine.Join(cmd.Context(), dockerCLI, join)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "Only show what would change")
	cmd.Flags().BoolVarP(&o.Yes, "yes", "y", false, "Do not ask, and accept the defaults")
	cmd.Flags().BoolVar(&undo, "undo", false, "Restore what was there before; with --docker-socket only the engine's socket")
	cmd.Flags().BoolVar(&o.DockerSocket, "docker-socket", false,
		"Serve meshd's API at /var/run/docker.sock, so that all programs use it; setup offers this, and --yes accepts it")
	cmd.Flags().BoolVar(&o.BesideSwarm, "beside-swarm", false, "Let meshd work beside the Docker swarm that this machine is in, on other ports")
	cmd.Flags().StringSliceVar(&join.RemoteAddrs, "join", nil, "Join the swarm of the manager at this `address` afterwards; needs --token")
	cmd.Flags().StringVar(&join.JoinToken, "token", "", "Join `token` of that swarm, or \"-\" to read it from standard input")
	cmd.Flags().StringVar(&join.AdvertiseAddr, "advertise-addr", "",
		"`Address` or interface at which other nodes reach this one; needs --join")
	cmd.MarkFlagsMutuallyExclusive("undo", "dry-run")
	cmd.MarkFlagsMutuallyExclusive("undo", "join")
	cmd.MarkFlagsMutuallyExclusive("undo", "beside-swarm")
	return cmd
}
