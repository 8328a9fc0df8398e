package backups

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/target"
	volumesfeature "github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// backupTimeout is how long a request waits for the end of what inTheWay returns.
const backupTimeout = time.Minute

// awaitWay waits for a while until inTheWay finds nothing.
func awaitWay(ctx context.Context, c member.Control, op *store.VolumeOp) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	_ = c.Store().Await(ctx, func(v *store.View) bool { return inTheWay(v, op) == nil }) // volumes.Create reports the conflict
}

func backUpVolume(r member.Request, _ endpoint.None) (out volumesapi.VolumeOp, err error) {
	if err := volumesfeature.CheckOwner(r.Context(), r.Control, r.ID()); err != nil {
		return out, err
	}
	plan := func(v *store.View) (*store.VolumeOp, error) {
		op, err := planBackup(v, r.ID(), r.URL.Query().Get("node"))
		if err == nil {
			out = volumesfeature.Describe(v, op)
		}
		return op, err
	}
	var op *store.VolumeOp
	r.Control.Store().View(func(v *store.View) { op, err = plan(v) })
	if err != nil {
		return out, err
	}
	awaitWay(r.Context(), r.Control, op)
	err = createPlanned(r.Context(), r.Control, plan)
	return out, err
}

// createPlanned stores the operation that plan returns.
func createPlanned(ctx context.Context, c member.Control, plan func(*store.View) (*store.VolumeOp, error)) error {
	ctx, cancel := context.WithTimeout(ctx, member.ManagerTimeout)
	defer cancel()
	return store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		op, err := plan(tx.View)
		if err != nil {
			return err
		}
		return volumes.Create(tx, op)
	})
}

// knownRepositories returns the repositories of a volume. If it finds none, it reads the target, since a restored cluster may not know all.
func knownRepositories(ctx context.Context, c member.Control, name string) (out []*store.Repository, err error) {
	read := func(v *store.View) error {
		if out = v.RepositoriesOf(name); !schedule.HasTarget(v) {
			return fault.New(http.StatusConflict, "%s", schedule.NoTarget)
		}
		return nil
	}
	if err := lookup.View(c.Store(), read); err != nil || len(out) > 0 || access.UserOf(ctx).Restricted() {
		return out, err
	}
	if err := targetOf(c).Refresh(ctx); err != nil {
		return nil, err
	}
	err = lookup.View(c.Store(), read)
	return out, err
}

func describeBackup(b target.Backup) backupsapi.VolumeBackup {
	return backupsapi.VolumeBackup{ID: b.ID, Repository: b.Repository, Volume: b.Volume,
		Service: b.Service, Hostname: b.Hostname, Time: b.Time, Size: b.Size, Added: b.Added}
}

func listBackups(r member.Request) ([]backupsapi.VolumeBackup, error) {
	var out []backupsapi.VolumeBackup
	name := r.URL.Query().Get("volume")
	if name == "" {
		r.Control.Store().View(func(v *store.View) { out = newestBackups(v) })
		return out, nil
	}
	if _, err := knownRepositories(r.Context(), r.Control, name); err != nil {
		return nil, err
	}
	var summaries []backupsapi.VolumeBackup
	var exists bool
	r.Control.Store().View(func(v *store.View) {
		summaries = slices.DeleteFunc(newestBackups(v), func(b backupsapi.VolumeBackup) bool { return b.Volume != name })
		exists = len(v.VolumesNamed(name)) > 0
	})
	if len(summaries) == 0 && !exists {
		return nil, fault.New(http.StatusNotFound, "there is neither a volume nor a backup with the name %q", name)
	}
	for _, summary := range summaries {
		rows, err := allBackups(r.Context(), r.Control, summary)
		if err != nil {
			return nil, err
		}
		out = append(out, rows...)
	}
	return out, nil
}

// allBackups expands a row of newestBackups. The first row keeps its notes, which tell of failures.
func allBackups(ctx context.Context, c member.Control, summary backupsapi.VolumeBackup) (rows []backupsapi.VolumeBackup, err error) {
	if summary.ID == "" {
		return []backupsapi.VolumeBackup{summary}, nil
	}
	all, err := targetOf(c).List(ctx, summary.Repository)
	for i, b := range slices.Backward(all) {
		row := describeBackup(b)
		if len(rows) == 0 {
			row.Notes = summary.Notes
		}
		if b.ID != summary.ID && schedule.Shrunk(b.VolumeBackup) {
			row.Notes = append(row.Notes, "shrunk")
		}
		if i > 0 && b.Lineage != all[i-1].Lineage {
			row.Notes = append(row.Notes, "first after the volume was replaced")
		}
		if b.Foreign {
			row.Notes = append(row.Notes, "of an earlier or another cluster")
		}
		rows = append(rows, row)
	}
	return rows, err
}

// newestBackups returns a row for each repository, and for each volume that should have one.
func newestBackups(v *store.View) (out []backupsapi.VolumeBackup) {
	statuses := map[string]schedule.Status{}
	for _, s := range schedule.Statuses(v, time.Now()) {
		if statuses[s.Repository] = s; v.Repository(s.Repository) == nil {
			out = append(out, backupsapi.VolumeBackup{Volume: s.Volume, Service: s.Service, Notes: backupNotes(&store.Repository{}, s)})
		}
	}
	for _, r := range v.Repositories() {
		row := describeBackup(target.Backup{VolumeBackup: r.Newest, Volume: r.Volume, Service: r.Service, Hostname: r.Hostname})
		row.Repository, row.Notes = r.Path, backupNotes(r, statuses[r.Path])
		out = append(out, row)
	}
	slices.SortStableFunc(out, func(a, b backupsapi.VolumeBackup) int { return strings.Compare(a.Volume, b.Volume) })
	return out
}

func backupNotes(r *store.Repository, s schedule.Status) (notes []string) {
	note := func(applies bool, text string) {
		if applies {
			notes = append(notes, text)
		}
	}
	failed := cmp.Or(s.Failed, r.Backup.Error)
	note(r.Newest.ID == "", "no backup yet")
	note(s.Volume == "", "no schedule")
	open := r.Current().Loss
	note(open.After != "", fmt.Sprintf(`shrunk after backup %.8s, see "meshctl doctor"`, open.Before))
	note(open.After == "" && schedule.Shrunk(r.Newest) && r.Newest.Loss.After != r.Accepted, "shrunk")
	note(s.Overdue, "overdue")
	note(s.Waits != "" && s.Waits != failed, s.Waits)
	note(failed != "", "last attempt failed: "+failed)
	note(r.Check.Error != "", "last check failed: "+r.Check.Error)
	return notes
}
