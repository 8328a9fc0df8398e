package volumes

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/backups"
	"github.com/meshd/meshd/orchestrator/volumes/backups/retention"
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
	"github.com/meshd/meshd/orchestrator/volumes/backups/target"
)

// backupPatience is how long a request waits for the end of what backups.InTheWay returns.
const backupPatience = time.Minute

// awaitWay waits for a while until backups.InTheWay finds nothing.
func awaitWay(ctx context.Context, c member.Control, op *store.VolumeOp) {
	ctx, cancel := context.WithTimeout(ctx, backupPatience)
	defer cancel()
	_ = c.Store().Await(ctx, func(v *store.View) bool { return backups.InTheWay(v, op) == nil }) // volumes.Create reports the conflict
}

// backUp starts a backup, and returns the operation.
func backUp(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var op *store.VolumeOp
	var out report.VolumeOp
	plan := func(v *store.View) (err error) {
		if op, err = backups.PlanBackup(v, r.PathValue("id"), r.URL.Query().Get("node")); err == nil {
			out = describe(v, op)
		}
		return err
	}
	if err := lookup.View(c.Store(), plan); err != nil {
		return err
	}
	awaitWay(r.Context(), c, op)
	if err := createPlanned(r.Context(), c, func(v *store.View) (*store.VolumeOp, error) { err := plan(v); return op, err }); err != nil {
		return err
	}
	wire.Reply(w, http.StatusCreated, out)
	return nil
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
	if err := c.Vault().Refresh(ctx); err != nil {
		return nil, err
	}
	err = lookup.View(c.Store(), read)
	return out, err
}

func describeBackup(b target.Backup) report.VolumeBackup {
	return report.VolumeBackup{ID: b.ID, Repository: b.Repository, Volume: b.Volume, Service: b.Service, Hostname: b.Hostname, Time: b.Time, Size: b.Size, Added: b.Added}
}

// listBackups returns the backups of the volume in the parameter volume, the newest first, or else the newest backup of each volume.
func listBackups(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out []report.VolumeBackup
	name := r.URL.Query().Get("volume")
	if name == "" {
		c.Store().View(func(v *store.View) { out = newestBackups(v) })
		wire.ReplyList(w, out)
		return nil
	}
	if _, err := knownRepositories(r.Context(), c, name); err != nil {
		return err
	}
	var summaries []report.VolumeBackup
	var exists bool
	c.Store().View(func(v *store.View) {
		summaries = slices.DeleteFunc(newestBackups(v), func(b report.VolumeBackup) bool { return b.Volume != name })
		exists = len(v.VolumesNamed(name)) > 0
	})
	if len(summaries) == 0 && !exists {
		return fault.New(http.StatusNotFound, "there is neither a volume nor a backup with the name %q", name)
	}
	for _, summary := range summaries {
		rows, err := allBackups(r.Context(), c, summary)
		if err != nil {
			return err
		}
		out = append(out, rows...)
	}
	wire.ReplyList(w, out)
	return nil
}

// allBackups expands a row of newestBackups. The first row keeps its notes, which tell of failures.
func allBackups(ctx context.Context, c member.Control, summary report.VolumeBackup) (rows []report.VolumeBackup, err error) {
	if summary.ID == "" {
		return []report.VolumeBackup{summary}, nil
	}
	all, err := c.Vault().List(ctx, summary.Repository)
	for i, b := range slices.Backward(all) {
		row := describeBackup(b)
		if len(rows) == 0 {
			row.Notes = summary.Notes
		}
		if b.ID != summary.ID && retention.Shrunk(b.VolumeBackup) {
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
func newestBackups(v *store.View) (out []report.VolumeBackup) {
	statuses := map[string]schedule.Status{}
	for _, s := range schedule.Statuses(v, time.Now()) {
		if statuses[s.Repository] = s; v.Repository(s.Repository) == nil {
			out = append(out, report.VolumeBackup{Volume: s.Volume, Service: s.Service, Notes: backupNotes(&store.Repository{}, s)})
		}
	}
	for _, r := range v.Repositories() {
		row := describeBackup(target.Backup{VolumeBackup: r.Newest, Volume: r.Volume, Service: r.Service, Hostname: r.Hostname})
		row.Repository, row.Notes = r.Path, backupNotes(r, statuses[r.Path])
		out = append(out, row)
	}
	slices.SortStableFunc(out, func(a, b report.VolumeBackup) int { return strings.Compare(a.Volume, b.Volume) })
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
	note(open.After == "" && retention.Shrunk(r.Newest) && r.Newest.Loss.After != r.Accepted, "shrunk")
	note(s.Overdue, "overdue")
	note(s.Waits != "" && s.Waits != failed, s.Waits)
	note(failed != "", "last attempt failed: "+failed)
	note(r.Check.Error != "", "last check failed: "+r.Check.Error)
	return notes
}
