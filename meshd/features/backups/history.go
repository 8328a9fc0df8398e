package backups

import (
	"cmp"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/target"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// setAges tells the node how old the previous backups are. Its clock may differ from the leader's.
func (j *job) setAges(v *store.View) {
	for i, e := range j.entries {
		if r := v.Repository(e.Repository); r != nil && r.Current().Lineage == e.Lineage {
			j.order.Volumes[i].Age = time.Since(r.Current().Time)
		}
	}
}

func ofLineages(all []target.Backup, lineages ...string) []target.Backup {
	return slices.DeleteFunc(slices.Clone(all), func(b target.Backup) bool { return !slices.Contains(lineages, b.Lineage) })
}

// predecessor returns the backup with which the next one of a lineage is compared, or zero if there is none.
func predecessor(r *store.Repository, all []target.Backup, lineage string) store.VolumeBackup {
	if b := r.Current(); r.RestoredAfter == r.Newest.ID && b.Lineage == lineage {
		return b
	}
	b, _ := target.Newest(ofLineages(all, lineage))
	return b.VolumeBackup
}

// retentionOf returns the retention for the next backup. Earlier versions did not record theirs, but it was more generous if it has left
// backups that the present one would remove.
func retentionOf(v *store.View, s *store.Service, r *store.Repository, all []target.Backup) store.Retention {
	now := time.Now()
	keep := schedule.RetentionOf(v, s, r, now)
	if r.Newest.Keep.Rules != "" {
		return keep
	}
	var times []time.Time
	for _, b := range ofLineages(all, r.Newest.Lineage) {
		if !b.Foreign {
			times = append(times, b.Time)
		}
	}
	if slices.Contains(schedule.PolicyOf(keep).Keeps(times), false) {
		return schedule.Change(store.Retention{Rules: schedule.All}, cmp.Or(keep.Next, keep.Rules), now, now)
	}
	return keep
}

// recordRestore stores which backups the volumes have got back.
func recordRestore(tx *store.Tx, op *store.VolumeOp) {
	for _, name := range op.Volumes {
		b, c := op.Backups[name], tx.Volume(name, op.To)
		if c == nil || !op.Switched {
			continue
		}
		if r := cmp.Or(tx.Repository(schedule.RepositoryOf(tx.View, op.Service, c).Path), tx.Repository(b.Repository)); r != nil && r.Volume == name {
			if last := r.Current(); last.Lineage == b.Lineage && 2*b.Size < last.Loss.From { // it may be from before the volume had data
				b.Loss = last.Loss
			}
			next := *r
			next.Restored, next.RestoredAfter = b, r.Newest.ID
			tx.Update(&next)
		}
	}
}
