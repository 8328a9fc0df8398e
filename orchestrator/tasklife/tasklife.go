// Package tasklife defines the life cycle of a task. It orders the task states, through which a task only moves
// forward, and provides predicates such as [Ended] and [Wanted]. [Phase] describes the steps by which one task replaces
// another.
package tasklife

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Rank returns the position of a state in the life of a task. Unknown states have rank 0 and
// come first.
func Rank(s swarm.TaskState) int {
	switch s {
	case swarm.TaskStateNew:
		return 1
	case swarm.TaskStateAllocated:
		return 2
	case swarm.TaskStatePending:
		return 3
	case swarm.TaskStateAssigned:
		return 4
	case swarm.TaskStateAccepted:
		return 5
	case swarm.TaskStatePreparing:
		return 6
	case swarm.TaskStateReady:
		return 7
	case swarm.TaskStateStarting:
		return 8
	case swarm.TaskStateRunning:
		return 9
	case swarm.TaskStateComplete:
		return 10
	case swarm.TaskStateShutdown:
		return 11
	case swarm.TaskStateFailed:
		return 12
	case swarm.TaskStateRejected:
		return 13
	case swarm.TaskStateRemove:
		return 14
	case swarm.TaskStateOrphaned:
		return 15
	}
	return 0
}

// Before reports whether state a comes before state b.
func Before(a, b swarm.TaskState) bool { return Rank(a) < Rank(b) }

// Ended reports whether the task has ended.
func Ended(t *store.Task) bool { return Before(swarm.TaskStateRunning, t.Status.State) }

// Wanted reports whether the task is supposed to run, now or after a delay. A task of a job is
// wanted until it has ended. A stranded task is not wanted, although its node is not told so.
func Wanted(t *store.Task) bool {
	if t.Stranded {
		return false
	}
	if t.DesiredState == swarm.TaskStateComplete {
		return !Ended(t)
	}
	return !Before(swarm.TaskStateRunning, t.DesiredState)
}

// KeepsTraffic reports whether a stranded task still gets new connections.
func KeepsTraffic(t *store.Task) bool { return t.Reachable && In(t, Stranded) }

// Desired returns the desired state that users see. As in Swarm, it is shutdown on a node that is down, because programs such as Traefik
// send requests to all tasks that run and should run.
func Desired(t *store.Task) swarm.TaskState {
	if In(t, Stranded) {
		return swarm.TaskStateShutdown
	}
	return t.DesiredState
}

// Placed reports whether the task was assigned to a node, which may have started it.
func Placed(t *store.Task) bool { return !Before(t.Status.State, swarm.TaskStateAssigned) }

// Started reports whether the process of a task runs or has run.
func Started(t *store.Task) bool {
	switch t.Status.State { //nolint:exhaustive // in all others, it has not started or it is not known
	case swarm.TaskStateStarting, swarm.TaskStateRunning, swarm.TaskStateComplete, swarm.TaskStateFailed:
		return true
	}
	return false
}

// JobWithoutRetry reports whether a service is a job with the restart condition none.
func JobWithoutRetry(mode swarm.ServiceMode, template *swarm.TaskSpec) bool {
	return IsJob(mode) && template.RestartPolicy != nil && template.RestartPolicy.Condition == swarm.RestartPolicyConditionNone
}

// HadProcess reports whether a task has or had a container that may have been started.
func HadProcess(t *store.Task) bool {
	c := t.Status.ContainerStatus
	return c != nil && (Started(t) || t.Status.State == swarm.TaskStateShutdown && !In(t, Standby|AheadOfData))
}

// Leased reports whether the task has the lease of its replica. It keeps it until its node has reported its end, or the lease has expired.
func Leased(t *store.Task) bool {
	return t.Lease != "" && (!Ended(t) || t.Status.State == swarm.TaskStateOrphaned)
}

// Failed reports whether the task failed or was rejected.
func Failed(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
}

// Texts in the status of a task that is prepared, but must not start yet.
const (
	// WaitingFor begins the error, which names the other task.
	WaitingFor = "waiting for task "
	// NeedsStopFirst is the message if the other task is its predecessor and is not being stopped. Nodes send it to the leader, so it must
	// not change.
	NeedsStopFirst = "cannot start beside the previous task"
	// SecondServer begins the error of a task that waits because another database server has its data directory.
	SecondServer = "a second server would corrupt the data"
	// AwaitsLease begins the error of a fenced task without its lease.
	AwaitsLease = "waiting for the lease"
)

// Parts of the errors of a task whose ports or networks are still used by removed tasks.
const NotStopped, NotExited = "has not stopped yet", "have not exited yet"

// Beginnings of texts in Status.Err that are not failures. They are there because "service ps" shows no other text of a task.
const (
	// Pulling begins the progress of a task that waits for its image.
	Pulling = "pulling image"
	// AwaitsVolume begins the text of a task that starts when an operation on its volume has got far enough.
	AwaitsVolume = "waiting for volume "
	// LocalImage begins the warning of a task that uses its node's copy of an image, because the pull has failed. The task keeps it unless it fails or is shut down.
	LocalImage = "using the node's local image"
)

// Problem returns the error of a task, or "" if there is none or it is not a failure.
func Problem(t *store.Task) string {
	if t.Why().Has(reasons.Harmless) {
		return ""
	}
	return t.Status.Err
}

// Sleeps reports whether a task is prepared, and only waits for its service to wake. s may be nil.
func Sleeps(s *store.Service, t *store.Task) bool {
	return s != nil && s.Asleep() && !t.Hook() && t.Status.State == swarm.TaskStateReady && Desired(t) == swarm.TaskStateReady
}

// IsJob reports whether a service is a job, whose tasks run to completion.
func IsJob(m swarm.ServiceMode) bool { return m.ReplicatedJob != nil || m.GlobalJob != nil }
