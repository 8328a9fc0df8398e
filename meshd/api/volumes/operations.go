package volumes

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/health"
	"github.com/meshd/meshd/orchestrator/volumes/operations"
)

// longPoll is how long a request with the parameter wait waits for the end of an operation.
const longPoll = 500 * time.Millisecond

// describe returns an operation as clients see it, without its progress.
func describe(v *store.View, op *store.VolumeOp) report.VolumeOp {
	out := report.VolumeOp{
		ID: op.ID, Action: string(op.Action), Cause: string(op.Cause), Volumes: op.Volumes, Service: op.Service,
		From: operations.Hostname(v, op.From), To: operations.Hostname(v, op.To),
		Phase: string(op.Phase), Created: op.CreatedAt, Since: op.Since, Error: op.Error, Bytes: op.Bytes, Held: op.Held,
	}
	for _, name := range op.Volumes {
		if b := op.Backups[name]; op.Action == store.BackUpVolumes && b.Loss.After != "" {
			if t := health.OfLoss(v, v.Repository(b.Repository)); t.Kind != "" {
				out.Warnings = append(out.Warnings, t.Says+"; "+t.Advice)
			}
		}
	}
	for _, k := range op.Kept {
		out.Kept = append(out.Kept, report.KeptVolume{Name: k.Name, Hostname: operations.Hostname(v, k.NodeID), Until: k.Until})
	}
	return out
}

// progressReader is the control plane of a manager. That of a draft has no progress.
type progressReader interface {
	VolumeProgress(context.Context) map[string]operations.Progress
}

// withProgress adds the progress to the operations that have not ended.
func withProgress(ctx context.Context, c member.Control, ops ...report.VolumeOp) []report.VolumeOp {
	reader, ok := member.Unscoped(c).(progressReader)
	if !ok || !slices.ContainsFunc(ops, func(op report.VolumeOp) bool { return !op.Ended() }) {
		return ops
	}
	progress := reader.VolumeProgress(ctx)
	for i, op := range ops {
		if p := progress[op.ID]; !op.Ended() {
			ops[i].Step, ops[i].Done, ops[i].Total = p.Step, p.Done, p.Total
		}
	}
	return ops
}

func newestOpFirst(a, b *store.VolumeOp) int { return b.CreatedAt.Compare(a.CreatedAt) }

// listOperations returns the operations, the newest first. The parameter volume selects those on one volume.
func listOperations(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out []report.VolumeOp
	name := r.URL.Query().Get("volume")
	c.Store().View(func(v *store.View) {
		for _, op := range slices.SortedStableFunc(slices.Values(v.VolumeOps()), newestOpFirst) {
			if name == "" || slices.Contains(op.Volumes, name) {
				out = append(out, describe(v, op))
			}
		}
	})
	wire.ReplyList(w, withProgress(r.Context(), c, out...))
	return nil
}

// findOperation finds an operation by its ID, the name of a volume, or the beginning of its ID. A name means the operation that has not
// ended, or else the newest.
func findOperation(v *store.View, ref string) (*store.VolumeOp, error) {
	if op := v.VolumeOp(ref); op != nil {
		return op, nil
	}
	all := v.VolumeOpsOn(ref)
	switch active := slices.DeleteFunc(slices.Clone(all), (*store.VolumeOp).Ended); {
	case len(active) > 1:
		return nil, fault.Invalid(`volume %s is in %d operations: use an ID from "meshctl volume operations"`, ref, len(active))
	case len(active) == 1:
		return active[0], nil
	case len(all) > 0:
		return slices.MinFunc(all, newestOpFirst), nil
	case len(v.VolumesNamed(ref)) > 0: // a short name may also be the beginning of an unrelated ID
		return nil, fault.NotFound("operation on volume", ref)
	}
	return lookup.Find("operation", ref, v.VolumeOps(), (*store.VolumeOp).Key)
}

// inspectOperation returns one operation.
func inspectOperation(w http.ResponseWriter, r *http.Request, c member.Control) (err error) {
	ctx, cancel := context.WithTimeout(r.Context(), longPoll)
	defer cancel()
	var out report.VolumeOp
	_ = c.Store().Await(ctx, func(v *store.View) bool { // after the timeout, the client gets the last state
		var op *store.VolumeOp
		if op, err = findOperation(v, r.PathValue("id")); err == nil {
			out = describe(v, op)
		}
		return err != nil || op.Ended() || !wire.IsSet(r, "wait")
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, withProgress(r.Context(), c, out)[0])
	return nil
}

// cancelOperation asks the leader to give up an operation, and returns it.
func cancelOperation(w http.ResponseWriter, r *http.Request, c member.Control) error {
	var out report.VolumeOp
	err := store.Transact(r.Context(), c.Store(), c, func(tx *store.Tx) error {
		op, err := findOperation(tx.Visible(), r.PathValue("id"))
		if err != nil {
			return err
		}
		if out = describe(tx.View, op); op.Ended() {
			return fault.New(http.StatusConflict, "%s %s has already ended", op.Action, op.ID)
		}
		next := *op
		next.Cancel = cmp.Or(op.Cancel, "canceled by the user")
		tx.Update(&next)
		return nil
	})
	if err != nil {
		return err
	}
	wire.Reply(w, http.StatusOK, out)
	return nil
}
