package runner

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/meshd/meshd/orchestrator/agent"
)

func TestUnhealthy(t *testing.T) {
	checks := []*container.HealthcheckResult{{ExitCode: 1, Output: "first"}, {ExitCode: 7, Output: "curl: (7)\n  \x1b[31mrefused\n"}, {ExitCode: 0, Output: "fine"}}
	for want, state := range map[string]*container.State{
		"dockerexec: unhealthy container: exit code 7, curl: (7) �[31mrefused": {Health: &container.Health{Log: checks}},
		"dockerexec: unhealthy container":                                      {Health: &container.Health{Log: checks[2:]}},
	} {
		if err := unhealthy(state); !errors.Is(err, agent.ErrUnhealthy) || err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
	}
	if err := unhealthy(nil); !errors.Is(err, agent.ErrUnhealthy) {
		t.Errorf("without a state: %v", err)
	}
	long := &container.State{Health: &container.Health{Log: []*container.HealthcheckResult{{ExitCode: 1, Output: strings.Repeat("x", 1<<20)}}}}
	if text := unhealthy(long).Error(); len(text) > 2*maxHealthOutput {
		t.Errorf("an error of %d bytes", len(text))
	}
}
