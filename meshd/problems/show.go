package problems

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/meshd/problems/checks"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
)

// Show returns the list as all views show it, or the part that affects a stack if that is not empty. It adds an entry if this manager
// has no leader, and one if it has trouble with its disk (consensus.Node.Trouble).
func Show(v *store.View, hasLeader bool, trouble error, stack string) report.Problems {
	out, now := report.Problems{}, time.Now()
	if v.Cluster() != nil { // a manager that has restarted without a quorum has not applied its log
		for _, p := range Current(v.Whole()) {
			if stack != "" {
				p = inStacks(p, only(stack))
			}
			if p != nil && !v.SeesStack("") {
				p = visiblePart(p, v.SeesStack)
			}
			if p != nil {
				out = append(out, shown(v.Whole(), p, now))
			}
		}
	}
	if disk, fails := errors.AsType[*consensus.DiskError](trouble); fails {
		p := checks.Unwritable(cmp.Or(v.Whole().Node(disk.NodeID), &store.Node{Node: swarm.Node{ID: disk.NodeID}}), disk.Condition())
		out = slices.DeleteFunc(out, func(stored report.OpenProblem) bool { return stored.ID == p.ID })
		out = slices.Insert(out, 0, shown(v, p, now))
	}
	if !hasLeader {
		out = slices.Insert(out, 0, shown(v, &store.Problem{
			ID: check.ID(store.KindCluster, store.ClusterID, "quorum", catalog.NoLeader), Subject: check.OfCluster(),
			Severity: store.SeverityError, Check: "quorum", Reason: catalog.NoLeader,
			Cause:  "this manager has no leader, so nothing can be changed, and the rest of the list is out of date",
			Advice: "`meshctl doctor` says why the other managers do not respond, and what to do",
		}, now))
	}
	return out
}

func shown(v *store.View, p *store.Problem, now time.Time) report.OpenProblem {
	subject := func(s store.Subject) report.Subject {
		return report.Subject{Kind: string(s.Kind), ID: s.ID, Name: s.Name, Stack: s.Stack}
	}
	out := report.OpenProblem{
		ID: p.ID, Subject: subject(p.Subject), Severity: string(p.Severity), Check: p.Check, Reason: p.Reason, Since: p.Since,
		Cause: p.Cause, Summary: Summary(p), Advice: p.Advice, Output: p.Output, Task: p.Task, Logs: p.Logs,
	}
	for _, e := range p.Effects {
		out.Effects = append(out.Effects, report.Effect{Subject: subject(e.Subject), Severity: string(e.Severity), Says: e.Says})
	}
	if s := v.Silence(p.ID); s != nil && now.Before(s.Until) {
		out.SilencedUntil, out.SilencedBy = s.Until, s.By
	}
	return out
}
