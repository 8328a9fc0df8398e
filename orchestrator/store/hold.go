package store

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
)

// Hold keeps the current version of a service from starting until its dependencies are ready and its hooks have run (package order).
type Hold struct {
	// Serving is the version that runs meanwhile, or zero if there is none. It belongs to the service's PreviousSpec.
	Serving uint64 `json:",omitempty"`
	// Since is when the deploy began.
	Since time.Time
	// Done is the number of hooks that have succeeded, and Task the ID of the task that runs the next one, if any.
	Done int    `json:",omitempty"`
	Task string `json:",omitempty"`
	// Failed is set if a hook or a dependency has failed. The service's UpdateStatus has the reason.
	Failed bool `json:",omitempty"`
}

// Active returns the spec whose ports, networks and routes are in effect. While the current one is held, it is that of the version that serves.
func (o *Service) Active() *swarm.ServiceSpec {
	if o.Hold != nil && o.Hold.Serving != 0 && o.PreviousSpec != nil {
		return o.PreviousSpec
	}
	return &o.Spec
}

// Hook reports whether the task runs a pre-start hook or a one-off command. Such a task is not a replica of its service.
func (o *Task) Hook() bool { return o.Labels[label.PreStart] != "" || o.OneOff != nil }
