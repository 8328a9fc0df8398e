package operations

import (
	"cmp"
	"context"
	"math"

	"github.com/meshd/meshd/meshd/features/volumes/disk"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
)

const (
	// little is the number of changed bytes that may be left for the time when the tasks are stopped.
	little = 4 << 20
	// maxPasses limits the passes after the first one.
	maxPasses = 8
)

// Move returns the action that copies volumes from one node to another.
func Move() Action { return Action{Copy: copyLive, Finish: copyRest} }

// copyLive copies everything, and then what has changed meanwhile, until little is left or further passes gain nothing.
func copyLive(ctx context.Context, r *Run) error {
	if _, err := livePass(ctx, r, "copying"); err != nil {
		return err
	}
	before := int64(math.MaxInt64)
	for range maxPasses {
		var used bool
		// A pull may take long, and what changes meanwhile must not be left for the last pass.
		err := r.awaitTasks(ctx, func(v *store.View, op *store.VolumeOp) (string, error) {
			used = serving(v, op.From, op)
			return volumes.Ready(v, op)
		})
		if err != nil || !used {
			return err
		}
		sent, err := livePass(ctx, r, "copying what has changed")
		if err != nil || sent <= little || sent > before/4*3 {
			return err
		}
		before = sent
	}
	return nil
}

func livePass(ctx context.Context, r *Run, step string) (sent int64, err error) {
	var p disk.Pass
	r.cfg.Store.View(func(v *store.View) { p.Rate = cmp.Or(r.first.Rate, volumes.SettingsOf(v, r.first.Service).Rate) })
	return pass(ctx, r, p, step)
}

// copyRest has no limit on its rate, because the tasks are waiting.
func copyRest(ctx context.Context, r *Run) error {
	_, err := pass(ctx, r, disk.Pass{Last: true}, "copying the rest")
	return err
}

func pass(ctx context.Context, r *Run, p disk.Pass, step string) (sent int64, err error) {
	r.Report(Progress{Step: step})
	copied, err := r.cfg.Disks.Copy(ctx, r.Op(), p, func(p disk.Progress) { r.Report(Progress{step, p.Done, p.Total}) })
	r.size = copied.Bytes
	return copied.Sent, err
}
