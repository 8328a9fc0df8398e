package dockercmd

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/docker/cli/cli/command"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/meshd/meshd/orchestrator/label"
)

// asleep reports whether a service of a list sleeps. It then has replicas, but wants no task to run.
func asleep(s swarm.Service) bool {
	r := s.Spec.Mode.Replicated
	return s.Spec.Labels[label.Idle] != "" && r != nil && r.Replicas != nil && *r.Replicas > 0 && s.ServiceStatus != nil && s.ServiceStatus.DesiredTasks == 0
}

// ShowSleep makes `service inspect --pretty` end with a line for each service that sleeps.
func ShowSleep(dockerCLI command.Cli, inspect *cobra.Command) {
	dockers := inspect.RunE
	inspect.RunE = func(cmd *cobra.Command, names []string) error {
		if err := dockers(cmd, names); err != nil || !IsSet(cmd, "pretty") {
			return err
		}
		for _, name := range names {
			found, err := dockerCLI.Client().ServiceInspect(cmd.Context(), name, client.ServiceInspectOptions{})
			if err != nil {
				return err
			}
			var s struct{ SleepingSince time.Time }
			if json.Unmarshal(found.Raw, &s) == nil && !s.SleepingSince.IsZero() {
				fmt.Fprintf(dockerCLI.Out(), "Service %s has been sleeping since %s.\n", found.Service.Spec.Name, s.SleepingSince.Local().Format(time.DateTime))
			}
		}
		return nil
	}
}
