package dashboard

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/doctor"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	// slowStart is how long a task may stay in one startup state before that is reported.
	slowStart = time.Minute
	// A slot with at least this many crashes within crashWindow has a problem, even if its newest task is running.
	crashes     = 3
	crashWindow = 10 * time.Minute
)

// slot identifies a sequence of tasks that replace each other: by slot number, or by node for global services.
type slot struct {
	number int
	node   string
}

func slotOf(t *store.Task) slot {
	if t.Slot != 0 {
		return slot{number: t.Slot}
	}
	return slot{node: t.NodeID}
}

// slotFailures summarizes the failures in a slot.
type slotFailures struct {
	last    *store.Task // the newest task with an error
	since   time.Time   // time of the first error in this version of the service
	crashes int         // failures within crashWindow
	final   bool        // no replacement task will be started
}

// serviceProblem returns the most important problem of a service, or nil. In order of priority, these are a task that is stuck on its
// node, a failed slot, a stopped update, a slot that keeps crashing, and a task that is slow to start.
func (r Reader) serviceProblem(s *store.Service, tasks []*store.Task) *Problem {
	if p := r.stuckTask(tasks); p != nil {
		return p
	}
	found := r.failuresBySlot(s, tasks)
	running, wanted := map[slot]bool{}, map[slot]bool{}
	if len(found) > 0 {
		for _, t := range tasks {
			running[slotOf(t)] = running[slotOf(t)] || isHealthy(s, t)
			wanted[slotOf(t)] = wanted[slotOf(t)] || tasklife.Wanted(t)
		}
	}
	var broken, shaky *slotFailures
	for at, t := range found {
		switch {
		case !running[at]:
			t.final = !wanted[at]
			broken = newerFailures(broken, t)
		case t.crashes >= crashes:
			shaky = newerFailures(shaky, t)
		}
	}
	switch {
	case broken != nil:
		p := r.taskProblem(s, broken, LevelError)
		if updateStopped(s) != nil {
			p.Message += " The update of the service has stopped."
		}
		return p
	case updateStopped(s) != nil:
		return updateStopped(s)
	case shaky != nil:
		return r.taskProblem(s, shaky, LevelWarning)
	}
	return r.slowTask(s, tasks)
}

// newerFailures returns the newer of two summaries, which matches what users see in the service's task list.
func newerFailures(a, b *slotFailures) *slotFailures {
	if a == nil || cmp.Or(b.last.UpdatedAt.Compare(a.last.UpdatedAt), cmp.Compare(a.last.ID, b.last.ID)) > 0 {
		return b
	}
	return a
}

// isHealthy reports whether a task is running as desired, or has completed as part of a job.
func isHealthy(s *store.Service, t *store.Task) bool {
	if t.Status.State == swarm.TaskStateComplete {
		return spec.IsJob(s.Spec.Mode) || order.Once(&s.Spec)
	}
	return t.Status.State == swarm.TaskStateRunning && tasklife.Wanted(t)
}

// failuresBySlot groups the tasks with errors by slot. It ignores earlier versions of the service and earlier runs of a job. It uses the
// managers' timestamps, since node clocks may be wrong.
func (r Reader) failuresBySlot(s *store.Service, tasks []*store.Task) map[slot]*slotFailures {
	out := map[slot]*slotFailures{}
	for _, t := range tasks {
		if t.SpecVersion != s.SpecVersion || t.DesiredState == swarm.TaskStateRemove || earlierRun(s, t) || !isFailing(s, t) {
			continue
		}
		since := t.UpdatedAt
		if !tasklife.Ended(t) {
			since = t.CreatedAt
		}
		at := out[slotOf(t)]
		if at == nil {
			at = &slotFailures{last: t, since: since}
			out[slotOf(t)] = at
		}
		if t.CreatedAt.After(at.last.CreatedAt) {
			at.last = t
		}
		if since.Before(at.since) {
			at.since = since
		}
		if tasklife.Ended(t) && r.Now.Sub(t.UpdatedAt) < crashWindow {
			at.crashes++
		}
	}
	return out
}

func earlierRun(s *store.Service, t *store.Task) bool {
	return t.JobIteration != nil && s.JobStatus != nil && *t.JobIteration != s.JobStatus.JobIteration
}

// isFailing reports whether a task failed, exited although it is not part of a job, or currently cannot start.
func isFailing(s *store.Service, t *store.Task) bool {
	if tasklife.Ended(t) {
		return tasklife.Failed(t) || t.Status.State == swarm.TaskStateComplete && !isHealthy(s, t)
	}
	return tasklife.Problem(t.Status) != "" && tasklife.Wanted(t) && !tasklife.AwaitsStop(t.Status)
}

// updateStopped returns the problem of an update that was paused or rolled back, or nil.
func updateStopped(s *store.Service) *Problem {
	u := s.UpdateStatus
	if u == nil {
		return nil
	}
	p := &Problem{Since: s.UpdatedAt}
	if u.CompletedAt != nil {
		p.Since = *u.CompletedAt
	}
	again := fmt.Sprintf("Find the reason: `docker service ps --no-trunc %s`. ", s.Spec.Name)
	switch u.State {
	case swarm.UpdateStatePaused, swarm.UpdateStateRollbackPaused:
		p.Level, p.Message = LevelError, "The update has stopped: "+u.Message
		p.Advice = again + fmt.Sprintf("Then update the service again, or go back to the previous version: `docker service rollback %s`", s.Spec.Name)
	case swarm.UpdateStateRollbackCompleted, swarm.UpdateStateRollbackStarted:
		_, reason, failed := strings.Cut(u.Message, services.RolledBack)
		if !failed {
			return nil // manual rollback
		}
		p.Level, p.Message = LevelWarning, "The last update was undone, and the previous version runs: it was rolled back "+reason
		p.Advice = again + "Then update the service again."
	case swarm.UpdateStateUpdating, swarm.UpdateStateCompleted:
		return nil
	}
	return p
}

// stuckTask returns a problem for the first task that is stuck on its node, or nil if none is.
func (r Reader) stuckTask(tasks []*store.Task) *Problem {
	for _, t := range tasks {
		if f, stuck := doctor.StuckTask(r.View, t, r.Now); stuck {
			says := "A task " + strings.ReplaceAll(f.Says, "`", "'") // a node must not suggest commands
			return &Problem{Level: LevelError, Task: t.ID, Since: t.UpdatedAt, Message: sentence(says), Advice: sentence(f.Advice)}
		}
	}
	return nil
}

// slowTask returns a problem for the task that has been starting for the longest time, or nil if none is slow.
func (r Reader) slowTask(s *store.Service, tasks []*store.Task) *Problem {
	var slow *store.Task
	for _, t := range tasks {
		if tasklife.Before(t.Status.State, swarm.TaskStateRunning) && t.DesiredState == swarm.TaskStateRunning && r.Now.Sub(t.UpdatedAt) > slowStart &&
			!tasklife.AwaitsStop(t.Status) && (slow == nil || t.UpdatedAt.Before(slow.UpdatedAt)) {
			slow = t
		}
	}
	if slow == nil {
		return nil
	}
	p := &Problem{Level: LevelWarning, Task: slow.ID, Since: slow.UpdatedAt}
	p.Message, p.Advice = slowStep(s, slow, r.nodeName(slow))
	return p
}
