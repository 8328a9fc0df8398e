package store

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// Reload is the move of a running task to a version of its service that differs only in the data of secrets and configs.
type Reload struct {
	// Number counts the reloads of the task.
	Number uint64
	Signal string
	Began  time.Time
	// From and To are numbers of Specs. The task has To from the beginning, and returns to From if the reload fails.
	From, To uint64
	// Pending is set until the node has reported the result.
	Pending bool `json:",omitempty"`
}

// Reloading reports whether the task runs and may not have the files of its version yet.
func (o *Task) Reloading() bool {
	return o.Reload != nil && o.Reload.Pending && o.Status.State == swarm.TaskStateRunning
}

// BaseNumber returns the same number for versions of a service between which a task can be reloaded.
func (o *Spec) BaseNumber() uint64 { return cmp.Or(o.Base, o.Number) }
