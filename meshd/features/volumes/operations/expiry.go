package operations

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/clock"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// fate is what happens to the old copy of a move.
type fate int

const (
	undecided fate = iota
	removed
	// leftToUser takes away its time of removal.
	leftToUser
)

// fateOf decides about a kept volume. It is removed only while a task runs on the data that has replaced it.
func fateOf(v *store.View, op *store.VolumeOp, k store.KeptVolume, watch *clock.Watch) fate {
	lost := func(name string) bool {
		c := successorOf(v, op, name)
		return !busy(v, name) && (c == nil || c.Missing)
	}
	if !k.Until.IsZero() && slices.ContainsFunc(op.Volumes, lost) {
		return leftToUser
	}
	if k.Until.IsZero() || !watch.Passed(k.Until) {
		return undecided
	}
	old := v.Volume(k.Name, k.NodeID)
	if op.Phase != store.OpDone || v.Node(k.NodeID) == nil || old != nil && len(old.Services) > 0 {
		return leftToUser
	}
	if !ready(v.Node(k.NodeID)) || busy(v, k.Name) {
		return undecided
	}
	for _, name := range op.Volumes {
		switch c := successorOf(v, op, name); {
		case busy(v, name):
			return undecided
		case c == nil || c.Stale || c.Released || v.Node(c.NodeID) == nil:
			return leftToUser
		case !ready(v.Node(c.NodeID)) || !serving(v, c.NodeID, op) || c.NodeID == op.To && volumes.Healthy(v, op) != "":
			return undecided
		}
	}
	return removed
}

func busy(v *store.View, name string) bool {
	return slices.ContainsFunc(v.VolumeOpsOn(name), func(op *store.VolumeOp) bool { return !op.Ended() })
}

// successorOf returns the copy that a move has made, wherever later moves have taken it. It returns nil if that copy is gone, even if a
// new or restored volume has its name.
func successorOf(v *store.View, op *store.VolumeOp, name string) *store.Volume {
	for _, later := range slices.SortedFunc(slices.Values(v.VolumeOpsOn(name)), oldestFirst) {
		if later.Action == store.MoveVolumes && later.Phase == store.OpDone && later.From == op.To && later.CreatedAt.After(op.CreatedAt) {
			op = later
		}
	}
	if c := v.Volume(name, op.To); c != nil && !c.CreatedAt.After(op.Since) && c.Appeared.IsZero() && (c.Mark == "" || c.Mark.InstalledAt().Equal(op.CreatedAt)) {
		return c
	}
	return nil
}

func oldestFirst(a, b *store.VolumeOp) int { return a.CreatedAt.Compare(b.CreatedAt) }

// nextExpiry returns when to decide about the kept volumes again, or zero if none expires.
func nextExpiry(op *store.VolumeOp, now time.Time) (at time.Time) {
	for _, k := range op.Kept {
		if k.Until.After(now) {
			at = control.Earlier(at, k.Until)
		} else if !k.Until.IsZero() {
			at = control.Earlier(at, now.Add(time.Minute)) // its fate may depend on tasks, which the queue does not watch
		}
	}
	return at
}

// expire deals with the kept volumes whose time is up.
func (r *Run) expire(ctx context.Context) (err error) {
	for _, k := range r.Op().Kept {
		err = errors.Join(err, r.expireOne(ctx, k))
	}
	return err
}

func (r *Run) expireOne(ctx context.Context, k store.KeptVolume) error {
	var f fate
	if r.cfg.Store.View(func(v *store.View) { f = fateOf(v, r.in(v), k, r.watch) }); f == undecided {
		return nil
	}
	if f == removed {
		if err := r.cfg.Disks.Remove(ctx, k); errdefs.IsConflict(err) || errdefs.IsFailedPrecondition(err) { // the user has a use for it
			f = leftToUser
		} else if err != nil {
			return err
		}
	}
	r.cfg.Log.Info("old copy of a volume expired", "volume", k.Name, "node", k.NodeID, "removed", f == removed)
	return r.Update(ctx, func(_ *store.Tx, op *store.VolumeOp) error {
		op.Kept = slices.DeleteFunc(slices.Clone(op.Kept), func(o store.KeptVolume) bool { return o.Name == k.Name && o.NodeID == k.NodeID })
		if f == leftToUser {
			addKept(op, k.NodeID, []store.KeptVolume{k}, time.Time{})
		}
		return nil
	})
}
