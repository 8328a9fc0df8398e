package backups

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/check"
	volumesfeature "github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/problems/catalog"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// checkSchedules judges the backups of the cluster's state. A first backup that hangs ends with an error.
func checkSchedules(q *check.Case) {
	const topic, advice = "backup", "`meshctl swarm backups ls` shows when the last one was written"
	q.Reads(store.KindCluster)
	for _, b := range q.Cluster().Backups {
		if b.Last.Error != "" {
			cause := fmt.Sprintf("the last regular backup of schedule %s had an error: %s", b.ID, b.Last.Error)
			q.Warn(check.OfCluster(), topic, catalog.BackupFailed, cause, advice).Item = b.ID
		} else if !b.Last.Written.IsZero() && q.Passed(b.Last.Written.Add(2*b.Every)) {
			f := q.Warn(check.OfCluster(), topic, catalog.BackupOverdue, "the regular backup of schedule "+b.ID+" is overdue", advice)
			f.Item, f.For = b.ID, check.Transient // a cluster that was switched off catches up
		}
	}
}

// generatedPassword matches the passwords that earlier versions have generated. They did not record whether anybody has saved them.
var generatedPassword = regexp.MustCompile(`^[A-Z2-7]{26}$`)

// checkPassword reports backups that would be lost with the cluster.
func checkPassword(q *check.Case) {
	const topic, reason = "backup", catalog.PasswordUnsaved
	const advice = "`meshctl volume target password` prints it; keep it outside of the cluster"
	q.Reads(store.KindCluster, store.KindRepository)
	switch t, state := q.Cluster().BackupTarget, q.Cluster().Spec.Labels[label.BackupPassword]; {
	case t == nil || !slices.ContainsFunc(q.Repositories(), func(r *store.Repository) bool { return r.Newest.ID != "" }):
	case state == label.Unsaved:
		q.Warn(check.OfCluster(), topic, reason,
			"only the cluster has the password of the volumes' backups, so they would be lost with it", advice)
	case state == "" && generatedPassword.MatchString(t.Password):
		q.Note(check.OfCluster(), topic, reason, "the password of the volumes' backups was generated, and may exist only in the cluster", advice)
	}
}

func keepsBackups(s *store.Service) bool {
	return s.Spec.Labels[label.Backup]+s.Spec.Labels[label.BackupKeep] != "" || volumes.Has(s)
}

// checkSingleCopy says once that pinned volumes get no backups.
func checkSingleCopy(q *check.Case) {
	q.Reads(store.KindCluster)
	target := q.Cluster().BackupTarget
	if target != nil && target.Daily {
		return
	}
	q.Reads(store.KindVolume)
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
	q.Note(check.OfCluster(), "backup", catalog.SingleCopy,
		"the data in volumes has a single copy, which is lost with the disk of its node", advice)
}

// checkVolumeHealth judges the backups of volumes.
func checkVolumeHealth(q *check.Case) {
	q.Reads(store.KindCluster, store.KindRepository, store.KindVolumeOp)
	for _, s := range q.Services() {
		if schedule.Scheduled(q.View, s) || s.Spec.Labels[label.BackupKeep] != "" {
			q.Reads(store.KindNode, store.KindVolume)
			q.ReadsTasks(s)
		}
	}
	if len(q.VolumeOps()) > 0 {
		q.Reads(store.KindNode, store.KindVolume)
	}
	failed := map[*check.Finding]time.Time{}
	for _, p := range volumesfeature.BackupFailures(q) {
		f := healthFinding(q, p)
		if at := targetFailure(q, p); !at.IsZero() && f.Output == "" {
			failed[f] = at
		}
	}
	q.SanitizeAdvice()
	checkTarget(q, failed)
}

func healthFinding(q *check.Case, p volumesfeature.Failure) *check.Finding {
	f := p.Warn(q)
	switch p.Reason {
	case catalog.BackupFailed, catalog.BackupOverdue:
		f.Item, f.For, f.CausedBy = "backup", check.Transient, append(f.CausedBy,
			check.ID(f.Subject.Kind, f.Subject.ID, check.TopicVolumes, volumesfeature.ItemData))
		if before, output, found := strings.Cut(p.Says, label.BackupBefore+": "); found {
			f.Cause, f.Output = before+"the command in "+label.BackupBefore+" did not succeed", output
		}
		if p.Reason == catalog.BackupOverdue || f.Output != "" {
			f.CausedBy = append(f.CausedBy, check.TasksFail(f.Subject.ID))
		}
	case catalog.CheckFailed, catalog.CheckOverdue, catalog.PruneFailed:
		f.Item, f.For = "repository", check.Transient
	case catalog.BackupDamaged:
		f.Item, f.Severity = "repository", store.SeverityError
	case catalog.BackupShrunk:
		f.Item, f.Severity = f.Item+p.Repository, store.SeverityError
	}
	return f
}

// targetFailure returns the time of a failure that the target of the backups may have caused, or zero for other problems.
func targetFailure(q *check.Case, p volumesfeature.Failure) time.Time {
	switch r := q.Repository(p.Repository); {
	case p.Reason == catalog.BackupFailed && !schedule.HasTarget(q.View):
		return q.Now
	case r == nil:
	case p.Reason == catalog.BackupFailed && r.Backup.Error != "" && placement.Reached(q.Node(p.Nodes[0])):
		return r.Backup.At
	case p.Reason == catalog.CheckFailed:
		return r.Check.At
	case p.Reason == catalog.PruneFailed:
		return r.Prune.At
	}
	return time.Time{}
}

// checkTarget gives a common cause to the failures of several services, unless a backup has succeeded since. That problem lasts until
// each of them was retried with success.
func checkTarget(q *check.Case, failed map[*check.Finding]time.Time) {
	const reason = catalog.BackupTarget
	id := check.ID(store.KindCluster, store.ClusterID, check.TopicVolumes, reason)
	var worked time.Time
	for _, r := range q.Repositories() {
		if r.Newest.Time.After(worked) {
			worked = r.Newest.Time
		}
	}
	listed, subjects, hides := q.Problem(id), map[store.Subject]bool{}, false
	for f, at := range failed {
		if !at.Before(worked) || listed != nil &&
			slices.ContainsFunc(listed.Effects, func(e store.Effect) bool { return e.Subject == f.Subject }) {
			f.CausedBy, subjects[f.Subject] = append(f.CausedBy, id), true
			hides = hides || q.Problem(f.Key()) == nil
		}
	}
	if hides && (len(subjects) > 1 || listed != nil) {
		q.Warn(check.OfCluster(), check.TopicVolumes, reason, "backups of volumes fail, probably because of their target",
			"make sure that there is a target, that the managers reach it, and that it has room; "+
				"`meshctl volume backup VOLUME` tries again at once").For = check.Transient
	}
}

func allChecks() []check.Check {
	return []check.Check{
		check.Cluster(nil, checkSchedules), check.Cluster(nil, checkPassword),
		check.Cluster(keepsBackups, checkVolumeHealth), check.Cluster(volumesfeature.HasVolumes, checkSingleCopy),
	}
}
