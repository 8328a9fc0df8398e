package services

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// verdictPoll is how often the updater looks at the verdict if nothing else happens.
const verdictPoll = 100 * time.Millisecond

// Parts of the message of an update status.
const (
	// TooFewRequests ends the message of a completed update that could not be judged.
	TooFewRequests = "; too few requests to compare the versions"
	// FailedRequests begins the reason for which a verdict has stopped an update.
	FailedRequests = "due to failed requests: "

	warningMark = "; warning: "
)

// Verdict is what the responses of a service say about its update so far.
type Verdict struct {
	// Worse has the figures if the new version fails more requests, or is "". Failed is set if the version is certainly the cause.
	Worse  string
	Failed bool
	// Wait is set while the new version is suspect, and Blind while a new leader has no figures. Both last for a limited time.
	Wait, Blind bool
	TooFew      bool
	// Failing is set, for a limited time, while the new version fails most requests and the old one did not. Broken is set once that has
	// lasted too long for a slow start.
	Failing, Broken bool
	// Untested is set while the service has requests, and the new version has had too few of them.
	Untested bool
}

// Judged reports whether a service is in an update that its responses decide on: those in the proxy, or at its published ports.
func Judged(s *store.Service) bool {
	u, labels := s.UpdateStatus, s.Spec.Labels
	return u != nil && u.State == swarm.UpdateStateUpdating && u.StartedAt != nil && s.UpdateVersion == s.SpecVersion && s.Hold == nil &&
		s.OnErrors() != label.ErrorsOff && (elastic.Proxied(labels) || s.Data.Guarded && protocol.UsesIngress(s.Spec.EndpointSpec))
}

// onBroken returns what a broken version leads to, as a value of label.UpdateErrors.
func (c *cycle) onBroken() string {
	action := updateConfig(c.service, swarm.UpdateStateUpdating).FailureAction
	if action == swarm.UpdateFailureActionContinue {
		action = label.ErrorsWarn
	}
	return cmp.Or(label.Value(c.service.Spec.Labels, label.UpdateErrors), string(action))
}

// mayBeBroken reports whether the update has to wait until that is known.
func (c *cycle) mayBeBroken() bool {
	return c.verdict.Blind || (c.verdict.Failing || c.verdict.Broken) && c.onBroken() != label.ErrorsWarn
}

// heldByVerdict reports whether old tasks must stay. A verdict that can only warn delays nothing.
func (c *cycle) heldByVerdict() bool {
	return c.mayBeBroken() || (c.verdict.Failed || c.verdict.Wait) && c.service.OnErrors() != label.ErrorsWarn
}

// trialTime returns how long new tasks are monitored. A project skips that time for a single healthy replica, unless it has requests.
func (c *cycle) trialTime(monitor time.Duration) time.Duration {
	if c.verdict.Untested && monitor < time.Second && label.InProject(c.template.ContainerSpec) {
		return defaultMonitor
	}
	return monitor
}

// keepsLastOld reports whether the next task to be replaced is the last old one, and stays while the new ones are monitored. With the
// default order it always does, and otherwise until they have had enough requests.
func (h *handovers) keepsLastOld(d *decision) bool {
	config := updateConfig(h.service, swarm.UpdateStateUpdating)
	byDefault := h.startsFirstByDefault() && !h.rollingBack() && config.FailureAction != swarm.UpdateFailureActionContinue
	if !byDefault && (!h.verdict.Untested || h.onBroken() == label.ErrorsWarn) {
		return false
	}
	old, firstNew := -h.stopped, time.Time{}
	for _, t := range h.tasks {
		switch {
		case !tasklife.Wanted(t) || t.Status.State != swarm.TaskStateRunning:
		case h.isCurrent(t):
			firstNew = control.Earlier(firstNew, t.UpdatedAt)
		default:
			old++
		}
	}
	end := firstNew.Add(h.trialTime(config.Monitor))
	if old != 1 || !end.After(h.now) {
		return false
	}
	d.wake(end)
	return true
}

// followVerdict acts on the verdict, and reports whether that has stopped the update.
func (u *updater) followVerdict(slots []*slot, d *decision) bool {
	if u.watched && Judged(u.service) {
		d.wake(u.now.Add(verdictPoll))
	}
	action := u.service.OnErrors()
	if u.verdict.Broken {
		action = u.onBroken()
	} else if !u.verdict.Failed || action == label.ErrorsWarn && u.mayBeBroken() {
		return false
	}
	if action == label.ErrorsWarn {
		if status, why := u.status.current(), u.status.why(); why.Warning == "" { // stored at once, for the problem and for the next leader
			start := strings.TrimSuffix(status.Message, noRoom)
			why.Warning = u.verdict.Worse
			u.status.set(status.State, why, start+warningMark+u.verdict.Worse+status.Message[len(start):], nil)
		}
		return false
	}
	for _, s := range slots { // or a paused update would finish its handovers
		if i := slices.IndexFunc(s.wanted, u.isCurrent); i >= 0 && s.incumbent != nil && !s.moving && !u.isCurrent(s.incumbent) &&
			s.wanted[i].DesiredState == swarm.TaskStateRunning {
			d.update(withDesiredState(s.wanted[i], swarm.TaskStateShutdown))
		}
	}
	u.status.stopUpdate(reasons.Update{FailedRequests: true}, FailedRequests+u.verdict.Worse, swarm.FailureAction(action))
	return true
}

// verdictNote returns the end of the message of a completed update.
func verdictNote(why reasons.Update) string {
	switch {
	case why.Warning != "":
		return warningMark + why.Warning
	case why.TooFew:
		return TooFewRequests
	}
	return ""
}
