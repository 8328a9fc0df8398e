package backups

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/meshd/meshd/meshd/access"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/backups/backupsapi"
	"github.com/meshd/meshd/meshd/features/backups/target"
	volumesfeature "github.com/meshd/meshd/meshd/features/volumes"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// restoration is a request to restore a volume, with the backups that it means and the response.
type restoration struct {
	body    backupsapi.VolumeRestoreRequest
	request restoreQuery
	group   []target.Backup
	out     backupsapi.VolumeRestore
}

// restoreVolume decodes the body itself, because the check of the owner comes first.
func restoreVolume(w http.ResponseWriter, r *http.Request, c member.Control) error {
	if err := volumesfeature.CheckOwner(r.Context(), c, r.PathValue("id")); err != nil {
		return err
	}
	var x restoration
	if err := wire.DecodeBody(w, r, &x.body); err != nil {
		return err
	}
	err := x.choose(r.Context(), c, r.PathValue("id"))
	if err != nil {
		return err
	}
	var op *store.VolumeOp
	if c.Store().View(func(v *store.View) { op, err = x.plan(v) }); err == nil && !x.body.DryRun {
		if err = clearWay(r.Context(), c, op); err == nil {
			err = createPlanned(r.Context(), c, x.plan)
		}
	}
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, x.out)
	return nil
}

func (x *restoration) choose(ctx context.Context, c member.Control, name string) error {
	if as := x.body.As; as != "" && (len(as) > 200 || !volumesfeature.EngineVolumeName.MatchString(as) || volumes.Anonymous(as)) {
		return fault.Invalid("invalid volume name %q: use 2 to 200 letters, digits and _.-, beginning with a letter or digit", as)
	}
	if err := volumesfeature.MayFill(ctx, c, cmp.Or(x.body.As, name)); err != nil {
		return err
	}
	x.request = restoreQuery{Volume: name, At: x.body.At, ID: x.body.ID, From: x.body.From, As: x.body.As}
	repositories, err := knownRepositories(ctx, c, name)
	if err == nil {
		var owned []string
		c.Store().View(func(v *store.View) { owned = lineagesOf(v, name) })
		x.group, err = chooseBackups(ctx, targetOf(c).List, repositories, x.request, owned...)
	}
	for _, b := range x.group {
		foreign := b.Foreign // claims say nothing about who had the name in another cluster
		c.Store().View(func(v *store.View) {
			s := v.Whole().ServiceByName(b.Service)
			foreign = foreign || s != nil && !v.Sees(s)
		})
		if u := access.UserOf(ctx); u.Restricted() && (foreign || !volumesfeature.Owns(ctx, c, b.Volume)) {
			return u.Refusal("restoring a backup of another cluster or stack", access.Admin, nil)
		}
	}
	return err
}

// plan returns the operation, and fills in the response.
func (x *restoration) plan(v *store.View) (*store.VolumeOp, error) {
	if x.body.To != "" {
		n, err := lookup.Node(v, x.body.To)
		if err != nil {
			return nil, err
		}
		x.request.To = n.ID
	}
	op, err := planRestore(v, x.request, x.group)
	if err != nil {
		return nil, err
	}
	x.out = backupsapi.VolumeRestore{
		NodeID: op.To, Hostname: operations.Hostname(v, op.To), Effects: restoreEffects(v, op), Warnings: restoreWarnings(v, op),
	}
	for _, b := range x.group {
		x.out.Backups = append(x.out.Backups, describeBackup(b))
	}
	if x.body.DryRun {
		return op, nil
	}
	if x.out.Operation = op.ID; len(x.out.Effects) > 0 && !x.body.Replace {
		return nil, fault.New(http.StatusConflict, "the restore needs a confirmation: %s", strings.Join(x.out.Effects, " "))
	}
	return op, nil
}

// clearWay ends a scheduled backup of the data that a restore replaces. It might take hours, or push out the wanted backup.
// It also ends an operation that waits for the dead node with that data.
func clearWay(ctx context.Context, c member.Control, op *store.VolumeOp) error {
	err := store.Transact(ctx, c.Store(), c, func(tx *store.Tx) error {
		if other := inTheWay(tx.View, op); other != nil {
			next := *other
			next.Cancel = "canceled for a restore"
			tx.Update(&next)
		}
		return nil
	})
	if err == nil {
		awaitWay(ctx, c, op)
	}
	return err
}
