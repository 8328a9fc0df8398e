package notify

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/base/phrase"
	"github.com/meshd/meshd/meshd/problems/judge"
	"github.com/meshd/meshd/orchestrator/label/order"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	// steady is how long the tasks of a deploy must run before it counts as rolled out. After deployTimeout, it is reported anyway.
	steady, deployTimeout = 5 * time.Second, time.Hour
	// maxDeploys is the room for results beyond maxNotices. Further ones wait in the history of their stacks.
	maxDeploys = 50
)

func isDeploy(n store.Notice) bool { return n.Subject.Kind == store.KindDeploy }

// trackDeploys adds a notice for each deploy whose result has become known.
func (o *outbox) trackDeploys() {
	marks := map[string]time.Time{}
	for _, d := range slices.SortedFunc(slices.Values(o.Deploys()), func(a, b *store.Deploy) int { return a.CreatedAt.Compare(b.CreatedAt) }) {
		switch {
		case d.Author == "", o.ch.Stack != "" && d.Stack != o.ch.Stack, d.CreatedAt.Before(o.ch.CreatedAt), d.CreatedAt.Before(o.Cluster().Restored):
		case !d.CreatedAt.After(o.ch.Deployed[d.Stack]):
			marks[d.Stack] = o.ch.Deployed[d.Stack]
		case !o.Deploying(d.Stack) && len(o.ch.Notices) < maxNotices+maxDeploys:
			severity, reason, text := o.result(d)
			if reason == "" {
				o.Passed(o.Now.Add(poll))
				continue
			}
			marks[d.Stack] = d.CreatedAt
			o.ch.Notices = append(o.ch.Notices, store.Notice{
				ID: d.ID, Subject: store.Subject{Kind: store.KindDeploy, ID: d.ID, Name: d.Stack, Stack: d.Stack},
				Check: "deploy", Reason: reason, Severity: severity, Since: d.CreatedAt,
				Text: shorten(fmt.Sprintf("deploy %d of the stack %s by %s %s", d.Number, d.Stack, d.Author, text)),
			})
		}
	}
	if !maps.Equal(marks, o.ch.Deployed) {
		o.ch.Deployed = marks
	}
}

// result returns the result of a closed deploy, or no reason if it has none yet. It does not quote the status of an update, which may
// contain what a container has printed.
func (o *outbox) result(d *store.Deploy) (_ store.Severity, reason, text string) {
	const named = 5
	if d.Incomplete {
		return store.SeverityError, "failed", "has failed: a part of the stack was refused, or did not arrive"
	}
	if all := o.DeploysOf(d.Stack); d != all[len(all)-1] {
		return store.SeverityNote, "replaced", "was replaced by the next one before its result was known"
	}
	var failed, pending []string
	for _, name := range slices.Sorted(maps.Keys(d.Services)) {
		s := o.ServiceByName(name)
		if s == nil {
			pending = append(pending, name)
			continue
		}
		u, p := s.UpdateStatus, o.Problem(judge.TasksFail(s.ID))
		updated := u != nil && u.StartedAt != nil && !u.StartedAt.Before(d.CreatedAt) // also for a new version of a secret
		switch {
		case !updated && !slices.Contains(d.Changed, name):
		case u != nil && strings.Contains(u.Message, services.RolledBack):
			failed = append(failed, name+" was rolled back")
		case services.Paused(s), s.Hold != nil && s.Hold.Failed:
			failed = append(failed, "the update of "+name+" has stopped")
		case s.Hold == nil && (u == nil || u.CompletedAt != nil) && o.runs(s):
		case p != nil && p.Severity == store.SeverityError && p.Since.After(d.CreatedAt):
			failed = append(failed, p.Cause)
		default:
			pending = append(pending, name)
		}
	}
	switch age := o.Now.Sub(d.UpdatedAt); {
	case len(failed) > 0:
		return store.SeverityError, "failed", "has failed: " + phrase.Some(failed, named)
	case len(pending) == 0 && age >= steady:
		return store.SeverityNote, "rolled_out", "has been rolled out"
	case age >= deployTimeout:
		return store.SeverityWarning, "unfinished", "still waits for " + phrase.Some(pending, named)
	}
	return "", "", ""
}

// runs reports whether all tasks of a service run or sleep, or have completed if they are meant to.
func (o *outbox) runs(s *store.Service) bool {
	if s.Schedule != nil {
		return true
	}
	ends, missing := tasklife.IsJob(s.Spec.Mode) || order.Once(&s.Spec), 1
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		missing = int(*r.Replicas)
	}
	for t := range o.EachTaskOfService(s.ID) {
		switch {
		case ends && t.Status.State == swarm.TaskStateComplete && t.SpecVersion == s.SpecVersion:
			missing--
		case !tasklife.Wanted(t) || tasklife.Ended(t):
		case s.Asleep() && t.Status.State == swarm.TaskStateReady:
			missing--
		case tasklife.IsJob(s.Spec.Mode) || t.Status.State != swarm.TaskStateRunning || o.Now.Sub(t.UpdatedAt) < steady:
			return false
		default:
			missing--
		}
	}
	return missing <= 0
}
