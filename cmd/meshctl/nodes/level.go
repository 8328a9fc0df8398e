package nodes

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/client"

	"github.com/meshd/meshd/cmd/meshctl/meshapi"
	"github.com/meshd/meshd/cmd/meshctl/terminal"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/label"
)

// ShowLevel prints the level of the swarm.
func ShowLevel(ctx context.Context, dockerCLI command.Cli) error {
	l, err := report.GetLevel.Do(ctx, meshapi.New(dockerCLI.Client()))
	if err != nil {
		return err
	}
	terminal.MakePrintable(&l)
	fmt.Fprintf(dockerCLI.Out(), "Level:      %d\nSupported:  %d\n", l.Level, l.Supported)
	if l.HeldBy != "" {
		fmt.Fprintln(dockerCLI.Out(), "Held by:   ", l.HeldBy)
	}
	if l.Obstacle != "" {
		fmt.Fprintln(dockerCLI.Out(), "To rise:   ", l.Obstacle)
	}
	return nil
}

// ChangeHold replaces the holder of the level by the result of change, and returns that. The empty string is nobody.
func ChangeHold(ctx context.Context, api client.SwarmAPIClient, change func(holder string) string) (holder string, err error) {
	return changeLabel(ctx, api, label.HoldLevel, change)
}

// labelAttempts limits how often changeLabel tries again after another client has changed the swarm.
const labelAttempts = 5

// changeLabel replaces a label of the swarm by the result of change, and returns that. The empty string removes it.
func changeLabel(ctx context.Context, api client.SwarmAPIClient, key string, change func(string) string) (value string, err error) {
	for range labelAttempts {
		var s client.SwarmInspectResult
		s, err = api.SwarmInspect(ctx, client.SwarmInspectOptions{})
		if err != nil {
			return "", err
		}
		spec := s.Swarm.Spec
		value = change(spec.Labels[key])
		if value == spec.Labels[key] {
			return value, nil
		}
		spec.Labels = map[string]string{}
		maps.Copy(spec.Labels, s.Swarm.Spec.Labels)
		spec.Labels[key] = value
		if value == "" {
			delete(spec.Labels, key)
		}
		_, err = api.SwarmUpdate(ctx, client.SwarmUpdateOptions{Version: s.Swarm.Version, Spec: spec})
		if err == nil || !strings.Contains(err.Error(), "out of sequence") {
			break
		}
	}
	return value, err
}
