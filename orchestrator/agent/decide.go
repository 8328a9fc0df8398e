package agent

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife"
)

// step is the next action for a task.
type step int

const (
	stepIdle    step = iota // wait for a change
	stepAccept              // report the state accepted
	stepPrepare             // create the container
	stepRest                // watch the prepared container of a sleeping service
	stepStart               // start the process
	stepWait                // wait until the process ends
	stepStop                // stop the process and report the state shutdown
	stepLost                // the container is missing or unusable: report the state failed
	stepRemove              // remove the container
	stepDone                // nothing is left to do
)

// target is what the managers want of a task.
type target struct {
	Desired swarm.TaskState
	// Gone is set when the task is no longer assigned.
	Gone bool
}

// interrupts reports whether a step that prepares or runs the task must be canceled.
func (w target) interrupts() bool {
	return w.Gone || tasklife.Rank(w.Desired) >= tasklife.Rank(swarm.TaskStateShutdown)
}

// next returns the next step for a task with the given state, target and container. Only
// sleeperStep may choose another.
func next(state swarm.TaskState, w target, c ContainerState) step {
	ended := tasklife.Rank(state) >= tasklife.Rank(swarm.TaskStateComplete)
	switch {
	case c == ContainerRunning && (w.Gone || ended): // its successor may wait for its volumes
		return stepStop
	case w.Gone && c != ContainerNone:
		return stepRemove
	case w.Gone:
		return stepDone
	case ended:
		return stepIdle
	case w.interrupts():
		return stepStop
	}
	return forward(state, w.Desired, c)
}

// forward returns the next step towards the desired state of a task that is to run.
func forward(state, desired swarm.TaskState, c ContainerState) step {
	if tasklife.Rank(state) < tasklife.Rank(swarm.TaskStateAccepted) {
		return stepAccept
	}
	if tasklife.Rank(state) < tasklife.Rank(swarm.TaskStateReady) {
		return stepPrepare
	}
	if tasklife.Rank(desired) < tasklife.Rank(swarm.TaskStateRunning) {
		return stepIdle
	}
	switch {
	case c == ContainerNone && tasklife.Rank(state) < tasklife.Rank(swarm.TaskStateStarting):
		return stepPrepare // nothing ran yet, so it is safe to create the container again
	case c == ContainerNone:
		return stepLost
	case c == ContainerExited:
		return stepWait // a task runs once, so its container is never restarted
	case state == swarm.TaskStateRunning && c == ContainerCreated:
		return stepLost
	case state == swarm.TaskStateRunning:
		return stepWait
	}
	return stepStart
}
