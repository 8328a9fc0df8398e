package result

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

const (
	// blockedLimit is how long a service may wait for a node.
	blockedLimit = time.Minute
	// stallLimit is how long a service may make no progress for other reasons, beyond the delays in its spec.
	stallLimit = 10 * time.Minute
)

// Change is a request that the cluster has accepted.
type Change struct {
	ID, Name string
	// Image is the requested image, or "" for a rollback.
	Image    string
	Rollback bool
	// Stored is the service right after the request. If it is nil, the first observation takes its place.
	Stored *swarm.Service
}

// state is what decide remembers between observations.
type state struct {
	Change
	patient  bool // the user's timeout replaces blockedLimit and stallLimit
	replicas map[slotKey]replica
	progress string // changes whenever a task advances
	advanced time.Time
	// undone is the reason for a rollback that the command did not request, and cause the task that it names.
	undone string
	cause  *swarm.Task
	// undoneIn is the state of the update whose message undone is.
	undoneIn swarm.UpdateState
}

// Outcome says whether a change has succeeded.
type Outcome int

// The outcomes.
const (
	Undecided Outcome = iota
	Succeeded
	Failed
)

// Verdict is the result so far.
type Verdict struct {
	Outcome Outcome
	Text    string
	// Brief continues the name of a service that has failed. Unlike Text, it quotes nothing that a container has printed.
	Brief string
	// Overtaken is set if the change has failed only because another one came.
	Overtaken bool
	// Task is the task whose log may explain a failure or a timeout, or nil.
	Task *swarm.Task
	// starts is set if the service is on its way and none of its tasks has failed.
	starts bool
}

const rolledBack, stalled = "was rolled back", "makes no progress"

// decide returns the verdict on a change, and the state for the next call.
func decide(s state, o Observation) (state, Verdict) {
	s.Stored = cmp.Or(s.Stored, &o.Service)
	update := o.update()
	named := find(o.All, func(t swarm.Task) bool { return t.ID == o.Update.Task })
	switch {
	case o.Update.Skipped && orZero(s.Stored.UpdateStatus).State == update.State:
		return s, Verdict{Outcome: Succeeded, Text: "it does not run again in a rollback"}
	case o.rollingBack() && !s.Rollback:
		if s.undone == "" {
			s.undone, s.undoneIn, s.cause, s.replicas = reasons.CauseOfRollback(update), update.State, named, nil
		}
		return decideUndone(s, o)
	case s.undone != "":
		return s, Verdict{Outcome: Failed, Brief: rolledBack, Text: s.undone, Task: s.cause}
	case s.overtaken(o.Service):
		return s, Verdict{Outcome: Failed, Overtaken: true, Text: "another command changed the service before this one had finished"}
	case update.State == swarm.UpdateStatePaused && o.Update.Undoes:
		return s, Verdict{Text: update.Message, Task: named}
	case update.State == swarm.UpdateStatePaused && o.Update.FailedRequests:
		const next = `. New tasks may still serve: run "meshctl service rollback %s", or try again with "meshctl service update --force %[1]s"`
		return s, Verdict{Outcome: Failed, Brief: "fails requests", Text: update.Message + fmt.Sprintf(next, s.Name)}
	case update.State == swarm.UpdateStatePaused, update.State == swarm.UpdateStateRollbackPaused:
		return s, Verdict{Outcome: Failed, Brief: "has stopped its update", Text: update.Message, Task: named}
	case o.Update.Held:
		return decideHeld(s, o, named)
	case s.scheduled() && !s.forced():
		return s, Verdict{Outcome: Succeeded, Text: "the job is scheduled"}
	}
	return decideTasks(s, o)
}

// decideUndone fails when the rollback has ended, so that the user's next command finds the service at rest.
func decideUndone(s state, o Observation) (state, Verdict) {
	v := Verdict{Outcome: Failed, Brief: rolledBack, Text: s.undone, Task: s.cause}
	switch update := o.update(); {
	case o.updating():
		var back Verdict
		s, back = decideTasks(s, o)
		v.Outcome, v.Text = back.Outcome, v.Text+"; rollback in progress: "+back.Text
	case update.State == swarm.UpdateStateRollbackPaused && s.undoneIn != update.State:
		v.Text += "; " + update.Message
	}
	return s, v
}

// overtaken reports whether the service has a spec other than the requested one. The manager may have added a digest to the image.
// It also translates labels for Traefik again when other services change, and scales services with their load.
func (s state) overtaken(now swarm.Service) bool {
	image := orZero(now.Spec.TaskTemplate.ContainerSpec).Image
	want := elastic.Resized(s.Stored.Spec, elastic.Replicas(&now.Spec))
	want.Labels, now.Spec.Labels = label.WithoutTranslated(want.Labels), label.WithoutTranslated(now.Spec.Labels)
	return !reflect.DeepEqual(want, now.Spec) || s.Image != "" && !strings.HasPrefix(image+"@", s.Image+"@")
}

func (s state) scheduled() bool { return s.Stored.Spec.Labels[label.Schedule] != "" }

func (s state) forced() bool {
	old := s.Stored.PreviousSpec
	return old != nil && old.TaskTemplate.ForceUpdate != s.Stored.Spec.TaskTemplate.ForceUpdate
}

// survey sums up the replicas of a service.
type survey struct {
	want, have int
	count      [exhausted + 1]int
	phase      phase   // the highest
	worst      replica // the first in that phase
	failures   uint64
}

// takeSurvey adds an observation to the replicas.
func takeSurvey(s state, o Observation) (state, survey) {
	job := o.Service.JobStatus
	if s.scheduled() { // later runs are not the command's
		job = s.Stored.JobStatus
	}
	slots, want := o.slots(orZero(job).JobIteration)
	sum, replicas := survey{want: want, have: len(slots)}, make(map[slotKey]replica, len(slots))
	var progress strings.Builder
	for _, slot := range slots {
		r := s.replicas[slot.slotKey].next(slot, o)
		replicas[slot.slotKey] = r
		p := r.phase(o)
		sum.count[p]++
		sum.failures += r.failures
		if p > sum.phase {
			sum.phase, sum.worst = p, r
		}
		fmt.Fprintln(&progress, r.task.ID, r.task.Status.State)
		if o.has(r.task, reasons.Pulling) {
			progress.WriteString(r.task.Status.Err)
		}
	}
	fmt.Fprintln(&progress, orZero(o.stopping()).ID)
	if progress.String() != s.progress || sum.count[working]+sum.count[monitored] > 0 {
		s.progress, s.advanced = progress.String(), o.Now
	}
	s.replicas = replicas
	return s, sum
}

// decideTasks judges by the tasks. The status of an update is not enough: new services have none, and an update can complete while a
// replica has no node.
func decideTasks(s state, o Observation) (state, Verdict) {
	s, sum := takeSurvey(s, o)
	v := Verdict{Text: sum.text(o), Task: sum.culprit()}
	if t, why := o.badStart(); t != nil {
		return s, Verdict{Outcome: Failed, Brief: "has not started well", Text: why, Task: t}
	}
	obstacle, stuck := sum.obstacle(o)
	if obstacle == "" {
		v.Outcome = Succeeded
		if o.Update.TooFew {
			v.Text += services.TooFewRequests
		}
		return s, v
	}
	v.Text += "; " + obstacle
	limit := stallLimit + o.config().Delay + ownDelays(o.Service.Spec.TaskTemplate)
	if stuck && sum.count[starting] == 0 && o.stopping() == nil {
		limit = blockedLimit
	}
	switch {
	case sum.phase == looping, sum.phase == exhausted && sum.have <= sum.want: // a scale-down may remove the replica
		v.Outcome, v.Brief = Failed, "has tasks that fail"
	case !s.patient && o.Now.Sub(s.advanced) >= limit:
		v.Outcome, v.Brief, v.Text = Failed, stalled, fmt.Sprintf("no progress for %s: %s", limit, v.Text)
	default:
		v.starts = sum.failures == 0
	}
	return s, v
}

// ownDelays returns how long a template lets one task stop and the next become healthy.
func ownDelays(template swarm.TaskSpec) time.Duration {
	c := orZero(template.ContainerSpec)
	health := orZero(c.Healthcheck)
	return orZero(c.StopGracePeriod) + health.StartPeriod + time.Duration(health.Retries+1)*(health.Interval+health.Timeout)
}

func (sum survey) text(o Observation) string {
	running, done := sum.count[stable]+sum.count[monitored], sum.count[completed]
	switch {
	case sum.count[sleeping] > 0:
		return fmt.Sprintf("%d of %d tasks sleeping", sum.count[sleeping], sum.want)
	case o.completes(), done > 0 && running == 0:
		return fmt.Sprintf("%d of %d tasks completed", done, sum.want)
	case done > 0:
		return fmt.Sprintf("%d of %d tasks running, %d completed", running, sum.want, done)
	case o.outdated() != nil:
		return fmt.Sprintf("%d of %d tasks updated", running, sum.want)
	}
	return fmt.Sprintf("%d of %d tasks running", running, sum.want)
}

// culprit returns the task that best explains why the service is not ready, or nil.
func (sum survey) culprit() *swarm.Task {
	switch r := sum.worst; {
	case sum.phase <= stable:
		return nil
	case r.lastEnded != nil && (r.failures > 0 || sum.phase == restarting):
		return r.lastEnded
	}
	return &sum.worst.task
}

// obstacle returns why the change has not succeeded, or "". stuck is set if it lacks a node or a primary.
func (sum survey) obstacle(o Observation) (text string, stuck bool) {
	outdated, stopping := o.outdated(), o.stopping()
	switch {
	case sum.phase == exhausted:
		return o.describe(sum.worst.task) + "; the restart policy allows no further attempt", true
	case sum.phase == looping:
		return fmt.Sprintf("gave up after %d attempts: %s", sum.worst.failures, o.describe(*sum.culprit())), false
	case sum.phase == restarting:
		return o.describe(*sum.worst.lastEnded), false
	case sum.phase > monitored:
		return o.describe(sum.worst.task), sum.phase == blocked
	case sum.phase == monitored && o.config().Monitor < time.Second: // as in a project
		return "confirming", false
	case sum.phase == monitored:
		return fmt.Sprintf("monitoring for %s", o.config().Monitor), false
	case o.updating():
		return "waiting for the next step of the update", false
	case o.global() && sum.want == 0:
		return "no available node meets the service's constraints", true
	case outdated != nil:
		return o.name(*outdated) + " still runs another version", true
	case sum.have != sum.want:
		return "waiting for the leader", false
	case stopping != nil:
		return o.name(*stopping) + " is stopping", false
	}
	return o.lacksPrimary(), true
}
