package backups

import (
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/cluster"
	"github.com/meshd/meshd/orchestrator/store"
)

func listSchedules(r member.Request) ([]store.BackupSchedule, error) {
	all := slices.Clone(cluster.All(r.Control.Store()))
	for i := range all {
		if all[i].S3 != nil {
			shown := *all[i].S3
			shown.SecretKey, shown.SessionToken = "", ""
			all[i].S3 = &shown
		}
	}
	return all, nil
}

func createSchedule(r member.Request, b store.BackupSchedule) (backupsapi.CreatedSchedule, error) {
	if err := cluster.Check(b); err != nil {
		return backupsapi.CreatedSchedule{}, fault.Invalid("%v", err)
	}
	b.ID, b.Last = store.NewID(), store.BackupResult{}
	err := changeSchedules(r, func(all []store.BackupSchedule) ([]store.BackupSchedule, error) {
		if len(all) >= cluster.MaxSchedules {
			return nil, fault.Invalid("a swarm can have %d schedules of backups: remove one (meshctl swarm backups rm)", cluster.MaxSchedules)
		}
		return append(all, b), nil
	})
	return backupsapi.CreatedSchedule{ID: b.ID}, err
}

func removeSchedule(r member.Request, _ endpoint.None) (endpoint.None, error) {
	ref := r.ID()
	return endpoint.None{}, changeSchedules(r, func(all []store.BackupSchedule) ([]store.BackupSchedule, error) {
		var found []int
		for i, b := range all {
			if strings.HasPrefix(b.ID, ref) {
				found = append(found, i)
			}
		}
		switch len(found) {
		case 0:
			return nil, fault.NotFound("schedule of backups", ref)
		case 1:
			return slices.Delete(all, found[0], found[0]+1), nil
		}
		return nil, fault.Invalid("several schedules of backups begin with %s", ref)
	})
}

func changeSchedules(r member.Request, change func([]store.BackupSchedule) ([]store.BackupSchedule, error)) error {
	return store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		old := tx.Cluster()
		if old == nil {
			return store.ErrSequence
		}
		next := *old
		var err error
		next.Backups, err = change(slices.Clone(old.Backups))
		if err != nil {
			return err
		}
		tx.Update(&next)
		return nil
	})
}
