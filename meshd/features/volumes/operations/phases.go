package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/placement"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// copyTimeout is how long a node may be unavailable while the tasks run.
	copyTimeout = 2 * time.Minute
	// taskTimeout limits each wait for tasks: to be prepared, which includes a pull, and to become healthy, which may include a recovery.
	taskTimeout = time.Hour
	// maxFailures is how many tasks may fail on the new data until the operation does.
	maxFailures = 3
)

// carryOut takes an operation from its stored phase to its end. It returns an error if it has to be called again.
func (r *Run) carryOut(ctx context.Context) error {
	for op := r.Op(); !op.Ended(); op = r.Op() {
		err := r.advance(ctx, op)
		if err != nil && ctx.Err() == nil && !errors.Is(err, errUnconfirmed) {
			err = r.end(ctx, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// advance does the work of one phase, and stores the next.
func (r *Run) advance(ctx context.Context, op *store.VolumeOp) error {
	switch {
	case r.action.Copy == nil:
		return fmt.Errorf("the leader's meshd does not know the action %q", op.Action)
	case op.Phase == store.OpQueued:
		return r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
			enter(op, store.OpCopying)
			return blocker(tx.View, op)
		})
	case op.Action == store.BackUpVolumes:
		if err := r.copyData(ctx); err != nil {
			return err
		}
		return r.end(ctx, nil)
	case op.Phase == store.OpCopying:
		if err := r.copyData(ctx); err != nil {
			return err
		}
		return r.hold(ctx)
	case op.Phase == store.OpStarting:
		return r.settle(ctx)
	case op.Installing:
		return r.install(ctx)
	}
	return r.finish(ctx)
}

func enter(op *store.VolumeOp, phase store.VolumePhase) {
	op.Phase, op.Since, op.Error = phase, time.Now().UTC(), ""
}

// blocker returns an error if an operation has to be given up before the owners change.
func blocker(v *store.View, op *store.VolumeOp) error {
	if op.Cancel != "" {
		return errors.New(op.Cancel)
	}
	for _, id := range nodesOf(op) {
		reads := op.Action == store.BackUpVolumes || op.Action == store.MoveVolumes && !op.Installing
		switch n := v.Node(id); {
		case id != op.To && !reads:
		case n == nil:
			return fmt.Errorf("node %s was removed", Hostname(v, id))
		case op.Phase == store.OpHolding && !placement.Reached(n):
			return fmt.Errorf("node %s is down", n.Hostname())
		}
	}
	if op.Phase == store.OpCopying && op.Action != store.BackUpVolumes {
		_, err := volumes.Ready(v, op)
		return err
	}
	return nil
}

func (r *Run) copyData(ctx context.Context) error {
	return r.while(ctx, blocker, func(ctx context.Context) error {
		return r.retry(ctx, copyTimeout, func(ctx context.Context) error { return r.action.Copy(ctx, r) })
	})
}

// awaitTasks is Await with a time limit.
func (r *Run) awaitTasks(ctx context.Context, cond func(*store.View, *store.VolumeOp) (string, error)) error {
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	err := r.Await(ctx, cond)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("timed out: %s", r.reported().Step)
	}
	return err
}

// settle waits until the tasks are healthy on the new data, and then sets the former copies aside.
func (r *Run) settle(ctx context.Context) error {
	var proven, reachable bool
	var host string
	failure := r.awaitTasks(ctx, func(v *store.View, op *store.VolumeOp) (string, error) {
		proven, reachable, host = serving(v, op.To, op), ready(v.Node(op.From)), Hostname(v, op.To)
		return started(v, op)
	})
	op := r.Op()
	if proven && op.Held > 0 {
		r.startup = time.Since(op.Since)
	}
	if reachable {
		r.Report(Progress{Step: "setting the former data aside"})
		ctx, cancel := context.WithTimeout(ctx, copyTimeout)
		defer cancel()
		expires := failure == nil && proven && op.Action == store.MoveVolumes
		// The clean-up tries again after a failure, and logs it.
		_ = r.retry(ctx, holdTimeout, func(ctx context.Context) error { return r.setAside(ctx, op.From, expires) })
	}
	if failure != nil {
		return fmt.Errorf("the data is now on node %s, but no task has become healthy there: %w", host, failure)
	}
	return r.end(ctx, nil)
}

// serving reports whether a task runs on a node with the volumes of an operation.
func serving(v *store.View, node string, op *store.VolumeOp) bool {
	return slices.ContainsFunc(volumes.Users(v, node, op.Volumes), func(t *store.Task) bool { return t.Status.State == swarm.TaskStateRunning })
}

// started says what the tasks on the new data wait for, or returns an error if more waiting is pointless.
func started(v *store.View, op *store.VolumeOp) (string, error) {
	waitsFor, failed := volumes.Healthy(v, op), failedTasks(v, op)
	switch {
	case v.Node(op.To) == nil:
		return "", errors.New("the node was removed")
	case waitsFor == "" && (len(failed) == 0 || serving(v, op.To, op)):
		return "", nil
	case waitsFor == "" || len(failed) >= maxFailures:
		return "", errors.New(failed[0].Status.Err)
	case op.Cancel != "":
		return "", errors.New(op.Cancel)
	}
	return waitsFor, volumes.Overtaken(v, op)
}

// failedTasks returns the tasks that have failed on the new data.
func failedTasks(v *store.View, op *store.VolumeOp) (out []*store.Task) {
	replaced := func(name string) bool { return slices.Contains(op.Volumes, name) }
	for t := range v.EachTaskOnNode(op.To) {
		if tasklife.Failed(t) && t.CreatedAt.After(op.CreatedAt) && t.UpdatedAt.After(op.Since) && slices.ContainsFunc(volumes.Mounted(v, t), replaced) {
			out = append(out, t)
		}
	}
	return out
}

// end stores the end of an operation, which has failed unless failure is nil.
func (r *Run) end(ctx context.Context, failure error) error {
	err := r.Update(ctx, func(tx *store.Tx, op *store.VolumeOp) error {
		op.Cleaned = op.Phase == store.OpQueued || op.Action == store.BackUpVolumes
		op.Held += r.startup
		if enter(op, store.OpDone); failure != nil {
			op.Phase, op.Error = store.OpFailed, clip(failure)
		}
		if r.action.Ended != nil {
			r.action.Ended(tx, op)
		}
		return nil
	})
	if op := r.Op(); err == nil && failure != nil {
		r.cfg.Log.Warn("operation on volumes failed", "operation", op.ID, "action", op.Action, "volumes", op.Volumes, "error", op.Error)
	} else if err == nil {
		r.cfg.Log.Info("operation on volumes done", "operation", op.ID, "action", op.Action, "volumes", op.Volumes, "held", op.Held)
	}
	return err
}
