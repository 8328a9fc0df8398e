package runner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// healthUnknown is the health of a container that is paused, or has passed no check since. The engine calls it unhealthy, and so sends
// no event if its checks really fail.
const healthUnknown container.HealthStatus = "unknown"

func healthOf(c *container.Config, s *container.State) container.HealthStatus {
	if s.Health == nil || s.Health.Status == "" {
		return container.NoHealthcheck
	}
	if s.Health.Status == container.Unhealthy && c != nil && c.Healthcheck != nil && s.Health.FailingStreak < cmp.Or(c.Healthcheck.Retries, defaultRetries) {
		return healthUnknown
	}
	return s.Health.Status
}

// maxHealthOutput is how much of a health check's output the error of a task has, in bytes.
const maxHealthOutput = 512

// unhealthy returns ErrUnhealthy with the exit code and the output of the last check that failed. state may be nil.
func unhealthy(state *container.State) error {
	if state == nil || state.Health == nil {
		return agent.ErrUnhealthy
	}
	for _, check := range slices.Backward(state.Health.Log) {
		if check == nil || check.ExitCode == 0 {
			continue
		}
		output := strings.Join(strings.Fields(protocol.Printable(check.Output)), " ")
		if output == "" {
			output = "no output"
		}
		return fmt.Errorf("%w: exit code %d, %s", agent.ErrUnhealthy, check.ExitCode, protocol.Truncate(output, maxHealthOutput))
	}
	return agent.ErrUnhealthy
}
