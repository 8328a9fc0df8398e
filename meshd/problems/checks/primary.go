package checks

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// unclearPrimary reports a service whose tasks run, and of which none or several pass the check of label.Primary.
func (sc *serviceCase) unclearPrimary() *check.Finding {
	s := sc.service
	if !primary.Used(s) {
		return nil
	}
	runs := slices.DeleteFunc(sc.TasksOfService(s.ID), func(t *store.Task) bool { return !primary.Runs(sc.View, t) || !tasklife.Wanted(t) })
	if len(runs) == 0 || len(sc.lostMembers()) > 0 {
		return nil
	}
	first := slices.MinFunc(runs, func(a, b *store.Task) int { return a.Status.Timestamp.Compare(b.Status.Timestamp) })
	f := &check.Finding{Problem: store.Problem{Severity: store.SeverityError}}
	lasts := func(since time.Time) bool { return sc.Passed(since.Add(primary.MaxElection)) }
	switch all := primary.Claimants(sc.View, s); {
	case s.Primary.Task == "" && lasts(s.Primary.Since) && lasts(first.Status.Timestamp):
		f.Reason, f.Task, f.Brief = catalog.NoPrimary, first.ID, " has no primary"
		f.Cause = fmt.Sprintf("%s, so its clients are refused: no task passes the check in %s (%s)", f.Brief, label.Primary,
			cmp.Or(first.Claim.Failure, "no result"))
		f.Advice = fmt.Sprintf("correct the check, or see why the database elects none: `meshctl service logs --tail 20 %s`", s.Spec.Name)
	case len(all) > 1 && tasklife.Wanted(all[1]) && all[1].Claim.Failure == "" && lasts(all[1].UpdatedAt):
		f.Reason, f.Task, f.Brief = catalog.SeveralPrimaries, all[1].ID, " has several primaries"
		f.Cause = fmt.Sprintf("%s: %s has the clients, but %s also passes the check in %s", f.Brief, tasklife.Name(sc.View, all[0]),
			tasklife.Name(sc.View, all[1]), label.Primary)
		f.Advice = "make the second one a replica, or correct the check. If the first one stops, clients get the data of the second"
	default:
		return nil
	}
	return f
}

// lostMembers returns the problems of the nodes that a service without a primary has lost.
func (sc *serviceCase) lostMembers() (nodesDown []string) {
	if s := sc.service; !primary.Used(s) || s.Primary.Task != "" {
		return nil
	}
	for _, t := range sc.TasksOfService(sc.service.ID) {
		lost := tasklife.In(t, tasklife.Stranded|tasklife.GivenUp) && !tasklife.Ended(t)
		if n := sc.Node(t.NodeID); lost && !withdrawn(n) && !placement.Reached(n) {
			nodesDown = append(nodesDown, check.NodeDown(n.ID))
		}
	}
	return nodesDown
}

// reportLostPrimary makes the problem of a node name the service that has lost its primary.
func (sc *serviceCase) reportLostPrimary() {
	if causes, s := sc.lostMembers(), sc.service; len(causes) > 0 {
		sc.Report(check.Finding{For: restartTime, Brief: s.Spec.Name + " has no primary", CausedBy: causes, Problem: store.Problem{
			Subject: check.OfService(s), Check: "election", Reason: catalog.NoPrimary, Severity: store.SeverityError,
			Cause:  "service " + s.Spec.Name + " has lost a node and has no primary, so its clients are refused",
			Advice: fmt.Sprintf("see why the database elects none: `meshctl service logs --tail 20 %s`", s.Spec.Name),
		}})
	}
}
