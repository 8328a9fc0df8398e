package main

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/label"
)

func levelCommand(dockerCLI command.Cli) *cobra.Command {
	var hold, release bool
	cmd := &cobra.Command{
		Use: "level [--hold | --release]", Short: "Show the level of the swarm, or keep it from rising", Args: cli.NoArgs,
		Long: "Show the level of the swarm, or keep it from rising. The level decides which features the swarm has. It rises when all\n" +
			"managers have a version of meshd that supports the next one, and then they cannot go back to an earlier version. Hold\n" +
			"the level before an upgrade to keep that possible.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			holder, done := doctor.HeldByAdministrator, "The level is held."
			switch {
			case release:
				holder, done = "", "The level is released. It rises when all managers support a higher one."
			case !hold:
				return showLevel(cmd.Context(), dockerCLI)
			}
			if _, err := changeHold(cmd.Context(), dockerCLI.Client(), func(string) string { return holder }); err != nil {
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

func showLevel(ctx context.Context, dockerCLI command.Cli) error {
	var l doctor.ClusterLevel
	if err := newMeshClient(dockerCLI.Client()).get(ctx, "/mesh/level", nil, &l); err != nil {
		// A manager that knows the swarm and not this request is of the first level.
		s, serr := dockerCLI.Client().SwarmInspect(ctx, client.SwarmInspectOptions{})
		if serr != nil || !strings.Contains(err.Error(), "not found") {
			return err
		}
		l = doctor.ClusterLevel{Level: 1, Supported: 1, HeldBy: s.Swarm.Spec.Labels[label.HoldLevel]}
	}
	makePrintable(&l)
	fmt.Fprintf(dockerCLI.Out(), "Level:      %d\nSupported:  %d\n", l.Level, l.Supported)
	if l.HeldBy != "" {
		fmt.Fprintln(dockerCLI.Out(), "Held by:   ", l.HeldBy)
	}
	if l.Obstacle != "" {
		fmt.Fprintln(dockerCLI.Out(), "To rise:   ", l.Obstacle)
	}
	return nil
}

// holdAttempts limits how often changeHold tries again after another client has changed the swarm.
const holdAttempts = 5

// changeHold replaces the holder of the level by the result of change, and returns that. The empty string is nobody. It uses
// only Docker's API, so that it works with managers of all versions.
func changeHold(ctx context.Context, api client.SwarmAPIClient, change func(holder string) string) (holder string, err error) {
	for range holdAttempts {
		var s client.SwarmInspectResult
		if s, err = api.SwarmInspect(ctx, client.SwarmInspectOptions{}); err != nil {
			return "", err
		}
		spec := s.Swarm.Spec
		if holder = change(spec.Labels[label.HoldLevel]); holder == spec.Labels[label.HoldLevel] {
			return holder, nil
		}
		spec.Labels = map[string]string{}
		maps.Copy(spec.Labels, s.Swarm.Spec.Labels)
		if spec.Labels[label.HoldLevel] = holder; holder == "" {
			delete(spec.Labels, label.HoldLevel)
		}
		_, err = api.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: s.Swarm.Version, Spec: spec})
		if err == nil || !strings.Contains(err.Error(), "out of sequence") {
			break
		}
	}
	return holder, err
}
