package backups

import (
	"net/http"
	"slices"
	"strings"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/orchestrator/store"
)

// listSchedules returns the regular backups without the keys of object stores.
func listSchedules(w http.ResponseWriter, _ *http.Request, c member.Control) error {
	all := slices.Clone(backup.All(c.Store()))
	for i := range all {
		if all[i].S3 != nil {
			shown := *all[i].S3
			shown.SecretKey, shown.SessionToken = "", ""
			all[i].S3 = &shown
		}
	}
	wire.ReplyList(w, all)
	return nil
}

// createSchedule adds regular backups, the first of which begins at once. It returns the schedule's ID.
func createSchedule(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var b backup.Schedule
	if err := wire.DecodeBody(w, r, &b); err != nil {
		return err
	}
	if err := backup.Check(b); err != nil {
		return fault.Invalid("%v", err)
	}
	b.ID, b.Last = store.NewID(), store.BackupResult{}
	err := changeSchedules(r, c, func(all []store.BackupSchedule) ([]store.BackupSchedule, error) {
		if len(all) >= backup.MaxSchedules {
			return nil, fault.Invalid("a swarm can have %d schedules of backups: remove one (meshctl swarm backups rm)", backup.MaxSchedules)
		}
		return append(all, b), nil
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusCreated, map[string]string{"ID": b.ID})
	return nil
}

// removeSchedule ends regular backups. Their files remain.
func removeSchedule(w http.ResponseWriter, r *http.Request, c member.Control) error {
	ref := r.PathValue("id")
	err := changeSchedules(r, c, func(all []store.BackupSchedule) ([]store.BackupSchedule, error) {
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
	if err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func changeSchedules(r *http.Request, c member.Control, change func([]store.BackupSchedule) ([]store.BackupSchedule, error)) error {
	return store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		old := tx.Cluster()
		if old == nil {
			return store.ErrSequence
		}
		next := *old
		var err error
		if next.Backups, err = change(slices.Clone(old.Backups)); err != nil {
			return err
		}
		tx.Update(&next)
		return nil
	})
}
