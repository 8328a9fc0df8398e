package services

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/store"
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
}

// Judged reports whether a service is in an update that its responses decide on.
func Judged(s *store.Service) bool {
	u, labels := s.UpdateStatus, s.Spec.Labels
	return u != nil && u.State == swarm.UpdateStateUpdating && u.StartedAt != nil && s.UpdateVersion == s.SpecVersion && s.Hold == nil &&
		s.OnErrors() != label.ErrorsOff && elastic.Proxied(labels)
}

// Warning returns the figures of an update that goes on or has completed although it fails more requests, or "".
func Warning(u swarm.UpdateStatus) string {
	if u.State != swarm.UpdateStateUpdating && u.State != swarm.UpdateStateCompleted {
		return ""
	}
	_, figures, _ := strings.Cut(strings.TrimSuffix(u.Message, noRoom), warningMark)
	return figures
}

// heldByVerdict reports whether old tasks must stay. A verdict that can only warn delays nothing.
func (c *cycle) heldByVerdict() bool {
	v := c.verdict
	return (v.Failed || v.Wait || v.Blind) && c.service.OnErrors() != label.ErrorsWarn
}

// followVerdict acts on the verdict, and reports whether that has stopped the update.
func (u *updater) followVerdict(slots []*slot, d *decision) bool {
	if Judged(u.service) {
		d.wake(u.now.Add(verdictPoll))
	}
	if !u.verdict.Failed {
		return false
	}
	if u.service.OnErrors() == label.ErrorsWarn {
		if status := u.status.current(); Warning(*status) == "" { // stored at once, for the problem and for the next leader
			start := strings.TrimSuffix(status.Message, noRoom)
			u.status.set(status.State, start+warningMark+u.verdict.Worse+status.Message[len(start):], nil)
		}
		return false
	}
	for _, s := range slots { // or a paused update would finish its handovers
		if i := slices.IndexFunc(s.wanted, u.isCurrent); i >= 0 && s.incumbent != nil && !s.moving && !u.isCurrent(s.incumbent) &&
			s.wanted[i].DesiredState == swarm.TaskStateRunning {
			d.update(withDesiredState(s.wanted[i], swarm.TaskStateShutdown))
		}
	}
	u.status.stopUpdate(FailedRequests+u.verdict.Worse, swarm.FailureAction(u.service.OnErrors()))
	return true
}

// verdictNote returns the end of the message of a completed update.
func (w statusWriter) verdictNote() string {
	switch figures := cmp.Or(w.verdict.Worse, Warning(*w.current())); {
	case figures != "":
		return warningMark + figures
	case w.verdict.TooFew:
		return TooFewRequests
	}
	return ""
}
