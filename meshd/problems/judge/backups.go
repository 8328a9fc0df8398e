package judge

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
	"github.com/meshd/meshd/orchestrator/volumes/health"
)

// judgeSchedules judges the backups of the cluster's state. A first backup that hangs ends with an error.
func judgeSchedules(q *inquiry) {
	const check, advice = "backup", "`meshctl swarm backups ls` shows when the last one was written"
	q.reads(store.KindCluster)
	for _, b := range q.Cluster().Backups {
		if b.Last.Error != "" {
			cause := fmt.Sprintf("the last regular backup of schedule %s had an error: %s", b.ID, b.Last.Error)
			q.warn(OfCluster(), check, catalog.BackupFailed, cause, advice).Item = b.ID
		} else if !b.Last.Written.IsZero() && q.Passed(b.Last.Written.Add(2*b.Every)) {
			f := q.warn(OfCluster(), check, catalog.BackupOverdue, "the regular backup of schedule "+b.ID+" is overdue", advice)
			f.Item, f.For = b.ID, underWay // a cluster that was switched off catches up
		}
	}
}

// generatedPassword matches the passwords that earlier versions have generated. They did not record whether anybody has saved them.
var generatedPassword = regexp.MustCompile(`^[A-Z2-7]{26}$`)

// judgePassword reports backups that would be lost with the cluster.
func judgePassword(q *inquiry) {
	const check, reason = "backup", catalog.PasswordUnsaved
	const advice = "`meshctl volume target password` prints it; keep it outside of the cluster"
	q.reads(store.KindCluster, store.KindRepository)
	switch t, state := q.Cluster().BackupTarget, q.Cluster().Spec.Labels[label.BackupPassword]; {
	case t == nil || !slices.ContainsFunc(q.Repositories(), func(r *store.Repository) bool { return r.Newest.ID != "" }):
	case state == label.Unsaved:
		q.warn(OfCluster(), check, reason, "only the cluster has the password of the volumes' backups, so they would be lost with it", advice)
	case state == "" && generatedPassword.MatchString(t.Password):
		q.note(OfCluster(), check, reason, "the password of the volumes' backups was generated, and may exist only in the cluster", advice)
	}
}

func keepsBackups(s *store.Service) bool {
	return s.Spec.Labels[label.Backup]+s.Spec.Labels[label.BackupKeep] != "" || volumes.Has(s)
}

// judgeSingleCopy says once that pinned volumes get no backups.
func judgeSingleCopy(q *inquiry) {
	q.reads(store.KindCluster)
	target := q.Cluster().BackupTarget
	if q.Level() < store.Capability || target != nil && target.Daily {
		return
	}
	q.reads(store.KindVolume)
	if !slices.ContainsFunc(q.Services(), func(s *store.Service) bool {
		return s.Spec.Labels[label.Backup] == "" && volumes.HasPinnedData(q.View, s) &&
			slices.ContainsFunc(q.VolumesOf(s.Spec.Name), func(c *store.Volume) bool { return !c.Remote })
	}) {
		return
	}
	advice := "`meshctl volume target set` with a folder or a bucket starts daily backups"
	if target != nil {
		advice = "`meshctl volume target set` with the present target starts daily backups for all services"
	}
	q.note(OfCluster(), "backup", catalog.SingleCopy, "the data in volumes has a single copy, which is lost with the disk of its node", advice)
}

// judgeVolumeHealth judges the backups of volumes, and the operations on them.
func judgeVolumeHealth(q *inquiry) {
	q.reads(store.KindCluster, store.KindRepository, store.KindVolumeOp)
	for _, s := range q.Services() {
		if schedule.Scheduled(q.View, s) || s.Spec.Labels[label.BackupKeep] != "" {
			q.reads(store.KindNode, store.KindVolume)
			q.readsTasks(s)
		}
	}
	if len(q.VolumeOps()) > 0 {
		q.reads(store.KindNode, store.KindVolume)
	}
	all, until := health.FindUntil(q.View, q.Now)
	q.Passed(until)
	failed := map[*Finding]time.Time{}
	for _, p := range all {
		q.reads(store.KindService) // for the subject
		f := healthFinding(q, p)
		if at := targetFailure(q, p); !at.IsZero() && f.Output == "" {
			failed[f] = at
		}
	}
	q.guardAdvice()
	judgeTarget(q, failed)
}

func healthFinding(q *inquiry, p health.Problem) *Finding {
	f := q.warn(ownerOf(q.View, p.Service, p.Volume), checkVolumes, string(p.Kind), p.Says, p.Advice)
	f.CausedBy = anyDown(p.Nodes...)
	switch p.Kind {
	case health.BackupFailed, health.BackupOverdue:
		f.Item, f.For, f.CausedBy = "backup", underWay, append(f.CausedBy, ID(f.Subject.Kind, f.Subject.ID, checkVolumes, itemData))
		if before, output, found := strings.Cut(p.Says, label.BackupBefore+": "); found {
			f.Cause, f.Output = before+"the command in "+label.BackupBefore+" did not succeed", output
		}
		if p.Kind == health.BackupOverdue || f.Output != "" {
			f.CausedBy = append(f.CausedBy, TasksFail(f.Subject.ID))
		}
	case health.CheckFailed, health.CheckOverdue, health.PruneFailed:
		f.Item, f.For = "repository", underWay
	case health.BackupDamaged:
		f.Item, f.Severity = "repository", store.SeverityError
	case health.BackupShrunk:
		f.Item, f.Severity = f.Item+p.Repository, store.SeverityError
	case health.MoveFailed, health.OperationStuck:
		f.Item, f.For = "operation", underWay
	case health.RetentionStricter:
	}
	return f
}

// targetFailure returns the time of a failure that the target of the backups may have caused, or zero for other problems.
func targetFailure(q *inquiry, p health.Problem) time.Time {
	switch r := q.Repository(p.Repository); {
	case p.Kind == health.BackupFailed && !schedule.HasTarget(q.View):
		return q.Now
	case r == nil:
	case p.Kind == health.BackupFailed && r.Backup.Error != "" && placement.Reached(q.Node(p.Nodes[0])):
		return r.Backup.At
	case p.Kind == health.CheckFailed:
		return r.Check.At
	case p.Kind == health.PruneFailed:
		return r.Prune.At
	}
	return time.Time{}
}

// judgeTarget gives a common cause to the failures of several services, unless a backup has succeeded since. That problem lasts until
// each of them was retried with success.
func judgeTarget(q *inquiry, failed map[*Finding]time.Time) {
	const reason = catalog.BackupTarget
	id := ID(store.KindCluster, store.ClusterID, checkVolumes, reason)
	var worked time.Time
	for _, r := range q.Repositories() {
		if r.Newest.Time.After(worked) {
			worked = r.Newest.Time
		}
	}
	listed, subjects, hides := q.Problem(id), map[store.Subject]bool{}, false
	for f, at := range failed {
		if !at.Before(worked) || listed != nil && slices.ContainsFunc(listed.Effects, func(e store.Effect) bool { return e.Subject == f.Subject }) {
			f.CausedBy, subjects[f.Subject] = append(f.CausedBy, id), true
			hides = hides || q.Problem(f.id()) == nil
		}
	}
	if hides && (len(subjects) > 1 || listed != nil) {
		q.warn(OfCluster(), checkVolumes, reason, "backups of volumes fail, probably because of their target",
			"make sure that there is a target, that the managers reach it, and that it has room; `meshctl volume backup VOLUME` tries again at once").For = underWay
	}
}
