package runner

import (
	"fmt"

	"github.com/meshd/meshd/orchestrator/label"
)

// forOneOff lets the input of a one-off command end with that of its client, and gives its terminal the client's size from the start.
func (p *plan) forOneOff(taskLabels map[string]string) {
	if value := taskLabels[label.OneOff]; value != "" {
		p.Create.Config.StdinOnce = true
		size := &p.Create.HostConfig.ConsoleSize
		_, _ = fmt.Sscanf(value, "%dx%d", &size[1], &size[0]) // a manager has written it
	}
}
