package checks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// rootWarning is the remaining validity below which the root certificate is a problem.
	rootWarning = 30 * 24 * time.Hour
	// upgradeTime is how long an upgrade may keep the level from rising before it counts as abandoned.
	upgradeTime = time.Hour
	// joinTime is how long the number of managers may be even while further ones join.
	joinTime = 40 * time.Second
)

// Managers checks the number of managers. It returns empty strings if the number is good.
func Managers(count int) (says, advice string) {
	const maxManagers = 7
	lost := count - (count/2 + 1)
	switch {
	case count == 2:
		return "2 managers: the loss of either stops all changes", "add a third, or demote one"
	case count > maxManagers:
		return fmt.Sprintf("%d managers: each change has to reach more than half of them", count),
			fmt.Sprintf("demote some: %d survive the loss of %d", maxManagers, maxManagers/2)
	case count > 0 && count%2 == 0:
		return fmt.Sprintf("%d managers survive the loss of %d, as %d would", count, lost, count-1), "add one, or demote one"
	}
	return "", ""
}

// Nodes checks the number of nodes. It returns empty strings while there is room for many more.
func Nodes(count, limit int) (says, advice string) {
	if count < limit-limit/5 {
		return "", ""
	}
	return fmt.Sprintf("%d of at most %d nodes", count, limit),
		"remove those that are gone (docker node rm), or raise the limit (meshctl swarm update --max-nodes); if you do not know them, somebody else has a join token: meshctl swarm join-token --rotate worker"
}

func managersOf(v *store.View) []*store.Node {
	return slices.DeleteFunc(v.Nodes(), func(n *store.Node) bool { return n.Spec.Role != swarm.NodeRoleManager })
}

func checkSize(q *check.Case) {
	const roomForThree = 3
	q.Reads(store.KindCluster, store.KindNode)
	managers := len(managersOf(q.View))
	if says, advice := Managers(managers); says != "" {
		q.Warn(check.OfCluster(), "managers", catalog.ManagerCount, says, advice).For = joinTime
	} else if managers == 1 && q.NodeCount() >= roomForThree {
		q.Note(check.OfCluster(), "managers", catalog.SingleManager,
			"there is only one manager; if it fails, nothing can be changed until it is back",
			"make two more nodes managers: `docker node promote NODE NODE`")
	}
	if says, advice := Nodes(q.NodeCount(), limits.Nodes(q.Cluster())); says != "" {
		q.Warn(check.OfCluster(), "nodes", catalog.NodeLimit, says, advice)
	}
}

const topicLevel = "level"

func levelCheck() check.Check {
	k := check.Cluster(nil, checkLevel)
	k.Examine = examineLevel
	return k
}

func examineLevel(_ context.Context, m member.Control, listed report.Problems) (out []report.Finding) {
	if m == nil || listed.Has(topicLevel, "") {
		return nil
	}
	m.Store().View(func(v *store.View) {
		out = []report.Finding{{Check: topicLevel, Level: report.OK, Says: fmt.Sprintf("the swarm is at level %d", v.Level())}}
	})
	return out
}

func checkLevel(q *check.Case) {
	const topic, release = topicLevel, "`meshctl swarm level --release` lets it rise"
	q.Reads(store.KindCluster, store.KindNode)
	held := fmt.Sprintf("the swarm is held at level %d", q.Level())
	switch obstacle := q.LevelBlocker(store.Capability); {
	case q.LevelHolder() == report.HeldByUpgrade:
		f := q.Note(check.OfCluster(), topic, catalog.UpgradeUnfinished, held+" by an upgrade that is not finished",
			"finish it with `meshctl node upgrade`; or "+release)
		warnIfAbandoned(q, f, q.Cluster().UpdatedAt)
	case q.LevelHolder() != "":
		q.Note(check.OfCluster(), topic, catalog.LevelHeld, held, release)
	case obstacle != "":
		f := q.Note(check.OfCluster(), topic, catalog.LevelBlocked,
			fmt.Sprintf("the swarm is at level %d and cannot rise to %d", q.Level(), store.Capability), obstacle)
		f.For, f.CausedBy = check.Transient, check.AnyDown(check.KeysOf(managersOf(q.View))...)
		warnIfAbandoned(q, f, q.Now) // the managers may be upgraded one by one, without a hold
		q.SanitizeAdvice()
	}
}

// warnIfAbandoned turns the note about an upgrade into a warning after upgradeTime. since is its beginning, unless it is listed already.
func warnIfAbandoned(q *check.Case, f *check.Finding, since time.Time) {
	f.Since = since
	if listed := q.Problem(f.Key()); listed != nil {
		f.Since = listed.Since
	}
	if q.Passed(f.Since.Add(upgradeTime)) {
		f.Severity = store.SeverityWarning
	}
}

// checkRoot reports a root certificate that expires soon, until a rotation has replaced it on all nodes.
func checkRoot(q *check.Case) {
	q.Reads(store.KindCluster)
	ca, err := certs.ParseCA(q.Cluster().RootCert, nil)
	if err != nil || !q.Passed(ca.NotAfter().Add(-rootWarning)) {
		return
	}
	f := q.Warn(check.OfCluster(), "root CA", catalog.RootExpires, "the root certificate expires at "+ca.NotAfter().UTC().Format(time.RFC3339),
		"`docker swarm ca --rotate`, while all nodes are up: when it has expired, nodes refuse each other")
	if q.Passed(ca.NotAfter().Add(-rootWarning / 10)) {
		f.Severity = store.SeverityError
	}
}
