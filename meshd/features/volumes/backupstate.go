package volumes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/check"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// maxUnchecked is how long backups may go without their daily check.
const maxUnchecked = 3 * 24 * time.Hour

// BackupFailures returns the backups that need attention, sorted by reason.
func BackupFailures(c *check.Case) (out []Failure) {
	v, now := c.View, c.Now
	for _, s := range schedule.Statuses(v, now) {
		t := Failure{
			Reason: catalog.BackupFailed, Service: s.Service, Repository: s.Repository, Volume: s.Volume, Nodes: []string{s.NodeID},
			Says: s.Problem(), Advice: "remove the cause; to try at once: meshctl volume backup " + s.Volume,
		}
		c.Passed(s.Deadline.Add(time.Nanosecond)) // it is overdue only after that
		if s.Failed == "" {
			t.Reason = catalog.BackupOverdue
		}
		if t.Says != "" {
			out = append(out, t)
		}
	}
	for _, r := range v.Repositories() {
		if t := ofRepository(r, c); t.Reason != "" && schedule.HasTarget(v) {
			out = append(out, t)
		}
		if t := ofLoss(v, r); t.Reason != "" {
			out = append(out, t)
		}
	}
	for _, s := range v.Services() {
		for _, t := range schedule.Tightenings(v, s, now) {
			out = append(out, Failure{
				Reason: catalog.RetentionStricter, Service: s.Spec.Name, Repository: t.Repository.Path, Volume: t.Repository.Volume,
				Says: t.String(), Advice: t.Advice(v),
			})
			c.Passed(t.Due.Add(time.Nanosecond))
		}
	}
	slices.SortStableFunc(out, func(a, b Failure) int { return cmp.Compare(a.Reason, b.Reason) })
	return out
}

// ofLoss returns the problem with a volume that has shrunk, or zero if there is none. r may be nil.
func ofLoss(v *store.View, r *store.Repository) Failure {
	if r == nil || r.Current().Loss.After == "" {
		return Failure{}
	}
	loss := r.Current().Loss
	return Failure{
		Reason: catalog.BackupShrunk, Service: r.Service, Repository: r.Path, Volume: r.Volume,
		Says: schedule.DescribeLoss(r.Volume, loss) + ", so none of its backups expire",
		Advice: fmt.Sprintf("if data is lost: meshctl volume restore --id %.8s %s; if not: meshctl volume accept --size %s",
			loss.Before, r.Volume, schedule.NameOf(v, r)),
	}
}

func ofRepository(r *store.Repository, c *check.Case) Failure {
	subject := "backups of volume " + r.Volume
	p := Failure{Service: r.Service, Volume: r.Volume, Repository: r.Path,
		Advice: "make sure that the leader reaches the target, then run: meshctl volume check " + r.Volume}
	switch {
	case r.Damaged:
		p.Reason, p.Says = catalog.BackupDamaged, subject+" are damaged: "+r.Check.Error
		p.Advice = fmt.Sprintf("examine the target's storage; a new backup repairs what it can: meshctl volume backup %s, "+
			"then meshctl volume check %[1]s", r.Volume)
	case r.Check.Error != "":
		p.Reason, p.Says = catalog.CheckFailed, "the "+subject+" could not be checked: "+r.Check.Error
	case r.Newest.ID != "" && c.Passed(r.Check.At.Add(maxUnchecked)) && c.Passed(r.CreatedAt.Add(maxUnchecked)):
		p.Reason, p.Says = catalog.CheckOverdue, "the check of the "+subject+" is overdue"
	case r.Prune.Error != "":
		p.Reason, p.Says = catalog.PruneFailed, "old "+subject+" could not be removed: "+r.Prune.Error
		p.Advice = "make sure that the managers may delete files in the target, and that it has room"
	}
	return p
}
