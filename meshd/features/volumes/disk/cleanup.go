package disk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/agent/runner/storage"
)

// The leader discards each operation. These limits are for those that it has forgotten, as after "swarm restore" or "swarm leave".
const (
	// abandonAfter is how long a running daemon keeps the staging copies of an operation without orders.
	abandonAfter = 6 * time.Hour
	// forgetAfter is how long the record of an operation is kept if the leader may still ask for it.
	forgetAfter = 30 * 24 * time.Hour
	// sweepInterval is the time between checks of these limits.
	sweepInterval = time.Hour
)

// installRetry is the delay between attempts to complete an install, and to reach the engine for it.
var installRetry = tick.Backoff{Min: time.Second, Max: time.Minute}

func (n *Node) discard(ctx context.Context, c call) (outcome, error) {
	if err := n.finishInstall(ctx, c.ID, c.report); err != nil {
		return outcome{}, err
	}
	c.reset()
	if err := n.removeStaging(ctx, c.ID); err != nil { // first, because the journal may need the room
		return outcome{}, err
	}
	if err := n.noteLost(ctx, n.journal.record(c.ID)); err != nil {
		return outcome{}, err
	}
	if c.Abandoned && n.journal.record(c.ID).Phase == staging {
		for _, name := range c.Volumes {
			if err := n.removePlaceholder(ctx, c.ID, name); err != nil {
				return outcome{}, err
			}
		}
	}
	return n.outcome(c.ID), n.journal.save(c.ID, func(r *record) { r.Phase, r.Ready = ended, nil })
}

// removeStaging removes the directory of an operation. It renames it first, so that half of a copy is never installed.
func (n *Node) removeStaging(ctx context.Context, op string) error {
	area, err := n.area(ctx)
	if err != nil {
		return err
	}
	dir, trash := filepath.Join(area.Dir, op), filepath.Join(area.Dir, scratchPrefix+op)
	if err := os.RemoveAll(trash); err != nil || inode(dir) == 0 {
		return err
	}
	if err := rename(dir, trash); err != nil {
		return err
	}
	return os.RemoveAll(trash)
}

// removePlaceholder removes the empty volume that was created for data that never arrived.
func (n *Node) removePlaceholder(ctx context.Context, op, name string) error {
	if awaited, err := n.awaited(ctx, op, name); awaited || err != nil {
		return err
	}
	v, err := n.locate(ctx, name)
	if errdefs.IsUnavailable(err) {
		return err
	}
	if err != nil || v.external() || !empty(v.Dir) || !v.installedAt().IsZero() {
		return nil
	}
	users, err := n.cfg.Engine.VolumeUsers(ctx, name, v.Dir)
	if err != nil || slices.ContainsFunc(users, func(u storage.VolumeUser) bool { return u.Running || u.TaskID == "" }) {
		return err
	}
	return ignoreNotFound(n.cfg.Engine.RemoveVolume(ctx, name))
}

// Start completes interrupted installs and removes what operations have left behind, in the background and only while there are operations.
func (n *Node) Start(ctx context.Context) (stop func()) {
	if err := n.journal.damage; err != nil {
		n.cfg.Logger.Error("tasks with volumes cannot start", "error", err)
		return func() {}
	}
	started := time.Now()
	n.wake.Wake() // for those of an earlier daemon
	return n.wake.Start(ctx, func(ctx context.Context) { n.sweepWhileUsed(ctx, started) })
}

func (n *Node) sweepWhileUsed(ctx context.Context, started time.Time) {
	for retry := installRetry; ctx.Err() == nil; {
		if err := n.sweep(ctx, started); err != nil {
			tick.Sleep(ctx, retry.Next())
			continue
		}
		if retry.Reset(); len(n.known()) == 0 {
			return
		}
		select {
		case <-ctx.Done():
		case <-n.wake.C:
		case <-time.After(sweepInterval):
		}
	}
}

// known returns the operations that have a record or a job.
func (n *Node) known() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(n.jobs)), maps.Keys(n.journal.read().Operations))
}

func (n *Node) sweep(ctx context.Context, started time.Time) error {
	area, err := n.area(ctx)
	if errdefs.IsFailedPrecondition(err) {
		return nil // nothing can have been staged
	} else if err != nil {
		return err
	}
	ops := n.known()
	entries, _ := os.ReadDir(area.Dir) // it may not exist
	for _, e := range entries {
		ops = append(ops, e.Name())
	}
	slices.Sort(ops)
	for _, op := range slices.Compact(ops) {
		if failure := n.tidy(ctx, op, started); failure != nil && ctx.Err() == nil {
			n.cfg.Logger.Warn("cannot complete an operation on volumes, retrying", "operation", op, "error", failure)
			err = errors.Join(err, failure)
		}
	}
	n.removeArea(area.Dir)
	return err
}

// removeArea removes the directory for staging copies if it is empty and no order runs, since the engine may list it as a volume.
func (n *Node) removeArea(dir string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, j := range n.jobs {
		if j.interrupt != nil {
			return
		}
	}
	os.Remove(dir)
}

// tidy does what is due for an operation, unless an order works for it.
func (n *Node) tidy(ctx context.Context, op string, started time.Time) error {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	j, used := n.takeIdle(op, interrupt)
	if j == nil {
		return nil
	}
	abandoned := strings.HasPrefix(op, scratchPrefix) || time.Since(cmp.Or(used, started)) > abandonAfter
	defer n.releaseIdle(op, abandoned)
	if abandoned {
		j.reset()
	}
	if err := n.finishInstall(ctx, op, unreported); err != nil || !abandoned {
		return err
	}
	if err := n.removeStaging(ctx, op); err != nil {
		return err
	}
	r, recorded := n.journal.read().Operations[op]
	settled := r.Phase == ended || r.Phase == staging && len(r.Sent)+len(r.Retired) == 0
	if !recorded || !settled && time.Since(r.Saved) < forgetAfter {
		return nil
	}
	return n.journal.update(func(s *state) { s.Operations = without(s.Operations, op) })
}

// takeIdle returns the job of an operation and the time of its last order, or nil if an order holds it.
func (n *Node) takeIdle(op string, interrupt context.CancelCauseFunc) (*job, time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	j := cmp.Or(n.jobs[op], &job{})
	if j.interrupt != nil {
		return nil, time.Time{}
	}
	n.jobs[op], j.interrupt, j.free = j, interrupt, make(chan struct{})
	return j, j.used
}

func (n *Node) releaseIdle(op string, forget bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	j := n.jobs[op]
	close(j.free)
	if j.interrupt, j.free = nil, nil; forget {
		delete(n.jobs, op)
	}
}
