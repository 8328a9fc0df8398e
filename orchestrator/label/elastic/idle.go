// Package elastic parses and checks the labels for autoscaling ([Scale]), and those that let an idle service sleep
// ([Idle]).
package elastic

import (
	"cmp"
	"fmt"
	"time"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/label"
)

// maxWait stays below the 127 seconds after which Linux gives up a connection.
const maxWait = 2 * time.Minute

// Idle says when a service sleeps. The zero value means never.
type Idle struct {
	// After is the time without use, and Wait how long a client is held while the service wakes.
	After, Wait time.Duration
}

// IdleOf parses the labels of a service. With an error, it returns the zero value.
func IdleOf(labels map[string]string) (Idle, error) {
	if labels[label.Idle] == "" {
		return Idle{}, nil
	}
	after, err := tick.ParseDuration(labels[label.Idle])
	if err != nil || after < time.Second {
		return Idle{}, fmt.Errorf("label %s: %.40q is not a time of at least a second, such as 15m", label.Idle, labels[label.Idle])
	}
	wait, err := time.ParseDuration(cmp.Or(labels[label.IdleWait], "30s"))
	if err != nil || wait < time.Second || wait > maxWait {
		return Idle{}, fmt.Errorf("label %s: %.40q is not a time from 1s to 2m", label.IdleWait, labels[label.IdleWait])
	}
	return Idle{After: after, Wait: wait}, nil
}
