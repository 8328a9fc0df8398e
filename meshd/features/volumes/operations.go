package volumes

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/api/endpoint"
	"github.com/meshd/meshd/meshd/api/fault"
	"github.com/meshd/meshd/meshd/api/lookup"
	"github.com/meshd/meshd/meshd/api/member"
	"github.com/meshd/meshd/meshd/api/wire"
	"github.com/meshd/meshd/meshd/features/volumes/operations"
	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/store"
)

// longPoll is how long a request with the parameter wait waits for the end of an operation.
const longPoll = 500 * time.Millisecond

// Describe returns an operation as clients see it, without its progress.
func Describe(v *store.View, op *store.VolumeOp) volumesapi.VolumeOp {
	out := volumesapi.VolumeOp{
		ID: op.ID, Action: string(op.Action), Cause: string(op.Cause), Volumes: op.Volumes, Service: op.Service,
		From: operations.Hostname(v, op.From), To: operations.Hostname(v, op.To),
		Phase: string(op.Phase), Created: op.CreatedAt, Since: op.Since, Error: op.Error, Bytes: op.Bytes, Held: op.Held,
	}
	for _, name := range op.Volumes {
		if b := op.Backups[name]; op.Action == store.BackUpVolumes && b.Loss.After != "" {
			if t := ofLoss(v, v.Repository(b.Repository)); t.Reason != "" {
				out.Warnings = append(out.Warnings, t.Says+"; "+t.Advice)
			}
		}
	}
	for _, k := range op.Kept {
		out.Kept = append(out.Kept, volumesapi.KeptVolume{Name: k.Name, Hostname: operations.Hostname(v, k.NodeID), Until: k.Until})
	}
	return out
}

// withProgress adds the progress to the operations that have not ended.
func withProgress(ctx context.Context, c member.Control, ops ...volumesapi.VolumeOp) []volumesapi.VolumeOp {
	server, ok := member.Part[*operations.Server](c.Parts())
	if !ok || !slices.ContainsFunc(ops, func(op volumesapi.VolumeOp) bool { return !op.Ended() }) {
		return ops
	}
	progress := server.Progress(ctx)
	for i, op := range ops {
		if p := progress[op.ID]; !op.Ended() {
			ops[i].Step, ops[i].Done, ops[i].Total = p.Step, p.Done, p.Total
		}
	}
	return ops
}

func newestOpFirst(a, b *store.VolumeOp) int { return b.CreatedAt.Compare(a.CreatedAt) }

func listOperations(r member.Request) ([]volumesapi.VolumeOp, error) {
	var out []volumesapi.VolumeOp
	name := r.URL.Query().Get("volume")
	r.Control.Store().View(func(v *store.View) {
		for _, op := range slices.SortedStableFunc(slices.Values(v.VolumeOps()), newestOpFirst) {
			if name == "" || slices.Contains(op.Volumes, name) {
				out = append(out, Describe(v, op))
			}
		}
	})
	return withProgress(r.Context(), r.Control, out...), nil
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

func inspectOperation(r member.Request, _ endpoint.None) (out volumesapi.VolumeOp, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), longPoll)
	defer cancel()
	_ = r.Control.Store().Await(ctx, func(v *store.View) bool { // after the timeout, the client gets the last state
		var op *store.VolumeOp
		op, err = findOperation(v, r.ID())
		if err == nil {
			out = Describe(v, op)
		}
		return err != nil || op.Ended() || !wire.IsSet(r.Request, "wait")
	})
	if err != nil {
		return out, err
	}
	return withProgress(r.Context(), r.Control, out)[0], nil
}

func cancelOperation(r member.Request, _ endpoint.None) (volumesapi.VolumeOp, error) {
	var out volumesapi.VolumeOp
	err := store.Transact(r.Context(), r.Control.Store(), r.Control, func(tx *store.Tx) error {
		op, err := findOperation(tx.Visible(), r.ID())
		if err != nil {
			return err
		}
		out = Describe(tx.View, op)
		if op.Ended() {
			return fault.New(http.StatusConflict, "%s %s has already ended", op.Action, op.ID)
		}
		next := *op
		next.Cancel = cmp.Or(op.Cancel, "canceled by the user")
		tx.Update(&next)
		return nil
	})
	return out, err
}
