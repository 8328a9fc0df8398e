package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/meshd/setup"
)

func setupCommand(dockerCLI command.Cli) *cobra.Command {
	var o setup.Options
	var dryRun, yes, undo bool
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
				return undoSetup(cmd.Context(), dockerCLI, s, o.DockerSocket)
			}
			if len(join.RemoteAddrs) > 0 != (join.JoinToken != "") {
				return errors.New("--join and --token belong together")
			}
			if join.JoinToken == "-" {
				token, err := readAtMost(dockerCLI.In(), "the join token", maxPassphrase)
				if err != nil {
					return err
				}
				join.JoinToken = strings.TrimSpace(string(token))
			}
			if err := runSetup(cmd.Context(), dockerCLI, s, o, dryRun, yes); err != nil || dryRun {
				return err
			}
			return next(cmd.Context(), dockerCLI, join)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "Only show what would change")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "Do not ask for a confirmation")
	cmd.Flags().BoolVar(&undo, "undo", false, "Restore what was there before; with --docker-socket only the engine's socket")
	cmd.Flags().BoolVar(&o.DockerSocket, "docker-socket", false, "Serve meshd's API at /var/run/docker.sock, so that all programs use it without a setting")
	cmd.Flags().BoolVar(&o.BesideSwarm, "beside-swarm", false, "Let meshd work beside the Docker swarm that this machine is in, on other ports")
	cmd.Flags().StringSliceVar(&join.RemoteAddrs, "join", nil, "Join the swarm of the manager at this `address` afterwards; needs --token")
	cmd.Flags().StringVar(&join.JoinToken, "token", "", "Join `token` of that swarm, or \"-\" to read it from standard input")
	cmd.MarkFlagsMutuallyExclusive("undo", "dry-run")
	cmd.MarkFlagsMutuallyExclusive("undo", "join")
	cmd.MarkFlagsMutuallyExclusive("undo", "beside-swarm")
	return cmd
}

func runSetup(ctx context.Context, dockerCLI command.Cli, s setup.Setup, o setup.Options, dryRun, yes bool) error {
	machine, findings, err := setup.Inspect(ctx, o)
	if err != nil {
		return err
	}
	if n := printProblems(dockerCLI.Out(), findings); n > 0 {
		return cli.StatusError{StatusCode: 1, Status: fmt.Sprintf("%d problems to solve first, nothing was changed", n)}
	}
	steps, err := setup.Plan(machine, o)
	if err != nil {
		return err
	}
	out := dockerCLI.Out()
	if len(steps) == 0 {
		fmt.Fprintln(out, "Nothing to change on this machine.")
		return nil
	}
	fmt.Fprintln(out, "To change on this machine:")
	for _, step := range steps {
		fmt.Fprintln(out, "-", step.Title)
		for _, note := range step.Notes {
			fmt.Fprintln(out, "  Note:", note)
		}
	}
	if dryRun {
		return nil
	}
	if !yes {
		if err := confirm(dockerCLI); err != nil {
			return err
		}
	}
	fmt.Fprintln(out, "Changing:")
	return s.Apply(ctx, steps)
}

// next lets the machine join a swarm, or says how to go on.
func next(ctx context.Context, dockerCLI command.Cli, join client.SwarmJoinOptions) error {
	if len(join.RemoteAddrs) == 0 {
		fmt.Fprintln(dockerCLI.Out(), `This machine is ready. Next: "meshctl swarm init" for a new swarm, or "meshctl swarm join".`)
		return nil
	}
	if _, err := dockerCLI.Client().SwarmJoin(ctx, join); err != nil {
		return err
	}
	fmt.Fprintln(dockerCLI.Out(), "This machine is ready and has joined the swarm.")
	return nil
}

// printProblems prints what setup cannot solve, and returns how many problems there are.
func printProblems(out io.Writer, findings []doctor.Finding) int {
	n := 0
	for _, f := range findings {
		if f.Level == doctor.Problem {
			n++
			fmt.Fprintf(out, "%s: %s\n    %s\n", f.Check, f.Says, f.Advice)
		}
	}
	return n
}

func confirm(dockerCLI command.Cli) error {
	if !dockerCLI.In().IsTerminal() {
		return errors.New("nobody to ask for a confirmation here: add --yes to go on")
	}
	fmt.Fprint(dockerCLI.Out(), "Continue? [y/N] ")
	answer, err := bufio.NewReader(dockerCLI.In()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("nothing was changed")
}

func undoSetup(ctx context.Context, dockerCLI command.Cli, s setup.Setup, onlySocket bool) error {
	if onlySocket {
		return ignoreNothingToUndo(dockerCLI, s.Undo(ctx, setup.OnlyDockerSocket))
	}
	info, err := dockerCLI.Client().Info(ctx, client.InfoOptions{})
	if err == nil && info.Info.Swarm.LocalNodeState != swarm.LocalNodeStateInactive && info.Info.Swarm.LocalNodeState != "" {
		return errors.New("this machine is in a swarm: leave it first (meshctl swarm leave)")
	}
	return ignoreNothingToUndo(dockerCLI, s.Undo(ctx, setup.All))
}

// ignoreNothingToUndo prints a notice and returns nil if there was nothing to undo.
func ignoreNothingToUndo(dockerCLI command.Cli, err error) error {
	if errors.Is(err, setup.ErrNothing) {
		fmt.Fprintln(dockerCLI.Out(), "Nothing to undo:", err)
		return nil
	}
	return err
}
