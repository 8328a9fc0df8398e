package alerts

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/store"
)

// maxDeploys is the room for results beyond maxNotices. Further ones wait in the history of their stacks.
const maxDeploys = 50

func isDeploy(n store.Notice) bool { return n.Subject.Kind == store.KindDeploy }

// trackDeploys adds a notice for each deploy whose result has become known.
func (o *outbox) trackDeploys() {
	marks := map[string]time.Time{}
	for _, d := range slices.SortedFunc(slices.Values(o.Deploys()), func(a, b *store.Deploy) int { return a.CreatedAt.Compare(b.CreatedAt) }) {
		switch {
		case d.Author == "", o.ch.Stack != "" && d.Stack != o.ch.Stack, d.CreatedAt.Before(o.ch.CreatedAt), d.CreatedAt.Before(o.Cluster().Restored):
		case !d.Began().After(o.ch.Deployed[d.Stack]):
			marks[d.Stack] = o.ch.Deployed[d.Stack]
		case !o.Deploying(d.Stack) && len(o.ch.Notices) < maxNotices+maxDeploys:
			severity, reason, text := o.result(d)
			if reason == "" {
				continue
			}
			marks[d.Stack] = d.Began()
			o.ch.Notices = append(o.ch.Notices, store.Notice{
				ID: d.ID, Subject: store.Subject{Kind: store.KindDeploy, ID: d.ID, Name: d.Stack, Stack: d.Stack},
				Check: "deploy", Reason: reason, Severity: severity, Since: d.Began(),
				Text: shorten(fmt.Sprintf("deploy %d of the stack %s by %s %s", d.Number, d.Stack, d.Author, text)),
			})
		}
	}
	if !maps.Equal(marks, o.ch.Deployed) {
		o.ch.Deployed = marks
	}
}

// result returns the result of a closed deploy, or no reason if it has none yet.
func (o *outbox) result(d *store.Deploy) (_ store.Severity, reason, text string) {
	switch reason = string(d.Result); {
	case d.Result == store.RolledOut:
		return store.SeverityNote, reason, "has been rolled out"
	case d.Result == store.Failed:
		return store.SeverityError, reason, "has failed: " + d.Why
	case d.Result == store.Replaced:
		return store.SeverityNote, reason, "was replaced by another change before its result was known"
	case o.Passed(d.Began().Add(history.MaxWait)):
		return store.SeverityWarning, catalog.DeployUnfinished, "has no result after an hour"
	}
	return "", "", ""
}
