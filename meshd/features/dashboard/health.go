package dashboard

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/phrase"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Level says how urgent the state of an object is, or the severity of a problem.
type Level string

// The levels. An error means that something is broken. A warning means that something may break soon.
const (
	LevelOK      Level = "ok"
	LevelIdle    Level = "idle"
	LevelBusy    Level = "busy"
	LevelUnknown Level = "unknown"
	LevelWarning Level = "warning"
	LevelError   Level = "error"
	LevelNote    Level = "note" // only for kindFinding
)

func (l Level) rank() int {
	return slices.Index([]Level{LevelOK, LevelIdle, LevelBusy, LevelUnknown, LevelWarning, LevelError}, l)
}

func (l Level) isBad() bool { return l == LevelWarning || l == LevelError }

// Health is the state of a task, a service, a stack, a node or the cluster. This file decides it, and all pages show it as it is.
type Health struct {
	Level Level `json:"level"`
	// Says is a word or two for the user.
	Says string `json:"says"`
}

// unknown is the health of what the manager cannot see. Without a leader, that is everything.
var unknown = Health{LevelUnknown, "unknown"}

const needsAttention = "needs attention"

// unseen reports whether a task may run on a node that does not report to the managers.
func (r Reader) unseen(t *store.Task) bool {
	n := r.View.Node(t.NodeID)
	return tasklife.Placed(t) && !tasklife.Ended(t) && (n == nil || n.Status.State != swarm.NodeStateReady)
}

// taskHealth takes the state that the page shows for a task.
func (r Reader) taskHealth(t *store.Task, state swarm.TaskState) Health {
	switch says := string(state); {
	case r.unseen(t) && !tasklife.Before(t.DesiredState, swarm.TaskStateShutdown):
		return Health{LevelUnknown, "lost"} // the cluster has given it up
	case r.unseen(t), r.Leader == "" && !tasklife.Ended(t):
		return unknown
	case state == swarm.TaskStateRunning && !tasklife.Before(t.DesiredState, swarm.TaskStateShutdown):
		return Health{LevelBusy, "stopping"}
	case state == swarm.TaskStateRunning, state == swarm.TaskStateComplete:
		return Health{LevelOK, says}
	case state == swarm.TaskStateFailed, state == swarm.TaskStateRejected, state == swarm.TaskStateOrphaned:
		return Health{LevelError, says}
	case state == report.Sleeping, tasklife.Ended(t):
		return Health{LevelIdle, says}
	case tasklife.Problem(t) != "":
		return Health{LevelWarning, says}
	default:
		return Health{LevelBusy, says}
	}
}

// serviceHealth takes the number of tasks that are unseen and not given up, and the level of the service's problem or "".
func serviceHealth(s Service, unseen int, problem Level) Health {
	var update swarm.UpdateState
	if s.Update != nil {
		update = s.Update.State
	}
	switch lacks := s.Running < s.Wanted; {
	case unseen > 0 && s.Running == 0 && problem == "":
		return unknown
	case s.finite:
		return jobHealth(s, problem)
	case s.Sleeping && problem == "":
		return Health{LevelIdle, "sleeping"}
	case !s.Sleeping && lacks && s.Running == 0 && problem == LevelError:
		return Health{problem, "down"}
	case !s.Sleeping && lacks && (problem != "" || unseen > 0):
		return Health{cmp.Or(problem, LevelWarning), "degraded"}
	case problem != "":
		return Health{problem, needsAttention}
	case update == swarm.UpdateStateUpdating:
		return Health{LevelBusy, "updating"}
	case update == swarm.UpdateStateRollbackStarted:
		return Health{LevelBusy, "rolling back"}
	case s.Wanted == 0:
		return Health{LevelIdle, "scaled to 0"}
	case lacks:
		return Health{LevelBusy, "starting"}
	}
	return Health{LevelOK, "running"}
}

// done is the health of a job that has finished.
var done = Health{LevelOK, "done"}

func jobHealth(s Service, problem Level) Health {
	switch {
	case problem == LevelError:
		return Health{problem, "failing"}
	case problem != "":
		return Health{problem, needsAttention}
	case s.Running > 0:
		return Health{LevelBusy, "working"}
	case s.Once && s.Completed > 0, !s.Once && s.Completed >= s.Wanted:
		return done
	}
	return Health{LevelIdle, "waiting"}
}

// nodeHealth takes the level of the node's problem or "". The list of problems waits in case a node only restarts, but the health does not.
func (r Reader) nodeHealth(n *store.Node, problem Level) Health {
	drained := n.Spec.Availability == swarm.NodeAvailabilityDrain
	var remains []report.Remnant
	if drained {
		remains = r.Remains(r.Whole(), n)
	}
	if state := n.Status.State; state != swarm.NodeStateReady {
		hasData := slices.ContainsFunc(remains, func(r report.Remnant) bool { return r.Kind == report.RemnantVolume && r.IsNeeded() })
		if state == swarm.NodeStateDown && (n.Why() == reasons.Left || drained && !hasData && n.Spec.Role != swarm.NodeRoleManager) {
			return Health{cmp.Or(problem, LevelIdle), string(state)}
		}
		return Health{cmp.Or(problem, LevelWarning), string(state)}
	}
	switch {
	case slices.ContainsFunc(remains, func(r report.Remnant) bool { return r.Leaving }):
		return Health{cmp.Or(problem, LevelBusy), "draining"}
	case slices.ContainsFunc(remains, report.Remnant.IsNeeded):
		return Health{cmp.Or(problem, LevelWarning), "not empty"}
	case problem != "":
		return Health{problem, needsAttention}
	case drained:
		return Health{LevelIdle, "drained"}
	case n.Spec.Availability == swarm.NodeAvailabilityPause:
		return Health{LevelIdle, "paused"}
	}
	return Health{LevelOK, "ready"}
}

// stackHealth returns the health of the worst of a stack's services. Those at rest, such as finished migrations, count only if all are.
func stackHealth(services []Health) Health {
	active := slices.DeleteFunc(slices.Clone(services), func(h Health) bool { return h.Level == LevelIdle || h == done })
	if len(active) == 0 {
		active = services
	}
	worst := slices.MaxFunc(active, func(a, b Health) int { return cmp.Or(a.Level.rank()-b.Level.rank(), cmp.Compare(a.Says, b.Says)) })
	if bad := len(slices.DeleteFunc(active, func(h Health) bool { return !h.Level.isBad() })); bad > 0 {
		worst.Says = phrase.Count(bad, "service") + " with problems"
	}
	return worst
}
