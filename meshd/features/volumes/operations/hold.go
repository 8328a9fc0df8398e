package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// holdTimeout is how long a node may be unavailable while the tasks are stopped.
	holdTimeout = 10 * time.Second
	// stallTime is how long a move may keep the tasks stopped without progress, as with a disk that hangs.
	stallTime = 2 * time.Minute
)

var errNotReady = errors.New("the tasks are not ready any more")

// hold stops the tasks as soon as their successors are prepared.
func (r *Run) hold(ctx context.Context) error {
	for {
		err := r.while(ctx, blocker, func(ctx context.Context) error { return r.awaitTasks(ctx, volumes.Ready) })
		if err == nil {
			err = r.enterHold(ctx)
		}
		if !errors.Is(err, errNotReady) {
			return err
		}
	}
}

func (r *Run) enterHold(ctx context.Context) error {
	if err := r.holds.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.holds.Release(1)
	return r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
		if waitsFor, err := volumes.Ready(tx.View, op); waitsFor != "" || err != nil {
			return errNotReady
		}
		if enter(op, store.OpHolding); serving(tx.View, op.From, op) {
			op.Held = time.Nanosecond // from now on, it counts
		}
		return blocker(tx.View, op)
	})
}

// finish completes the staging copies when the tasks have stopped, and announces their installation.
func (r *Run) finish(ctx context.Context) error {
	err := r.while(ctx, blocker, func(ctx context.Context) error {
		err := r.Await(ctx, func(v *store.View, op *store.VolumeOp) (string, error) { return volumes.Stopped(v, op), nil })
		if err != nil || r.action.Finish == nil {
			return err
		}
		return r.hurry(ctx, func(ctx context.Context) error { return r.action.Finish(ctx, r) })
	})
	if err != nil {
		return err
	}
	return r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
		op.Installing, op.Bytes = true, cmp.Or(r.size, op.Bytes)
		if !inPlace(tx.View, op) {
			r.barred = bar(tx, op)
		}
		return cmp.Or(blocker(tx.View, op), volumes.CheckTarget(tx.View, op))
	})
}

// inPlace reports whether an operation replaces valid copies, so that there is no way back once it installs.
func inPlace(v *store.View, op *store.VolumeOp) bool {
	return op.From == op.To || slices.ContainsFunc(op.Volumes, func(name string) bool {
		c := v.Volume(name, op.To)
		return c != nil && len(c.Services) > 0
	})
}

// bar makes the copies on the node To stale, so that no task starts on what a failed operation has installed. It returns those that
// were not, as they were before. Their version is zero if they had no record.
func bar(tx *store.Tx, op *store.VolumeOp) (before []store.Volume) {
	for _, name := range op.Volumes {
		c, save := store.Volume{Name: name, NodeID: op.To, Hostname: Hostname(tx.View, op.To)}, tx.Create
		if old := tx.Volume(name, op.To); old != nil {
			c, save = *old, tx.Update
		}
		if c.Stale {
			continue
		}
		before = append(before, c)
		c.Stale = true
		save(&c)
	}
	return before
}

// unbar undoes bar after the node has refused to install.
func (r *Run) unbar(tx *store.Tx, op *store.VolumeOp) error {
	for _, before := range r.barred {
		if c := tx.Volume(before.Name, op.To); c != nil && before.Version.Index == 0 {
			tx.Remove(c)
		} else if c != nil {
			before.Meta = c.Meta
			tx.Update(&before)
		}
	}
	op.Installing = false
	return nil
}

// install puts the staging copies in place, and makes them the valid ones.
func (r *Run) install(ctx context.Context) (err error) {
	var kept []store.KeptVolume
	var refused, final bool
	order := func(ctx context.Context) (err error) {
		r.Report(Progress{Step: "installing the copy"})
		kept, err = r.cfg.Disks.Install(ctx, r.Op(), r.specs(), func(p disk.Progress) { r.Report(Progress{Step: p.Step, Done: p.Done}) })
		refused = errdefs.IsConflict(err)
		return err
	}
	if r.cfg.Store.View(func(v *store.View) { final = inPlace(v, r.in(v)) }); final {
		err = r.insist(ctx, order)
	} else {
		err = r.while(ctx, blocker, func(ctx context.Context) error { return r.hurry(ctx, order) })
	}
	if refused {
		err = errors.Join(err, r.Update(ctx, r.unbar))
	}
	if err != nil {
		return err
	}
	return r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
		if err := blocker(tx.View, op); err != nil && !final {
			return err
		}
		if op.Held > 0 {
			op.Held = time.Since(op.Since)
		}
		addKept(op, op.To, kept, time.Time{})
		enter(op, store.OpStarting)
		op.Switched, op.Cancel = true, "" // a cancellation came too late
		return volumes.Switch(tx, op)
	})
}

// insist repeats an installation in place until its node answers. Before that, nobody knows which data a task would get. The user can give
// up on a node that keeps failing, so that the volume can be restored on another.
func (r *Run) insist(ctx context.Context, order func(context.Context) error) error {
	for {
		err := r.retry(ctx, holdTimeout, order)
		if !errdefs.IsUnavailable(err) || ctx.Err() != nil {
			return err
		}
		var lost bool
		if r.cfg.Store.View(func(v *store.View) { lost = v.Node(r.first.To) == nil || r.in(v).Cancel != "" }); lost {
			return fmt.Errorf("given up during the installation, so the node may have the former or the new data: %w", err)
		}
	}
}

// hurry runs a step while the tasks are stopped. It gives up early, because they can start where they were.
func (r *Run) hurry(ctx context.Context, step func(context.Context) error) error {
	stalled := func(ctx context.Context) error {
		for last := r.reported(); tick.Sleep(ctx, stallTime); last = r.reported() {
			if r.reported() == last && r.first.Action == store.MoveVolumes {
				return fmt.Errorf("no progress for %v while %s", stallTime, last.Step)
			}
		}
		return nil
	}
	return interruptible(ctx, stalled, func(ctx context.Context) error { return r.retry(ctx, holdTimeout, step) })
}

// specs returns the labels and options of the volumes that a restore or an import may have to create.
func (r *Run) specs() map[string]storage.VolumeSpec {
	out := map[string]storage.VolumeSpec{}
	r.cfg.Store.View(func(v *store.View) {
		if op := r.in(v); op.Action != store.MoveVolumes {
			for name, m := range volumes.MountsOf(v, op) {
				out[name] = storage.SpecOf(m)
			}
		}
	})
	return out
}
