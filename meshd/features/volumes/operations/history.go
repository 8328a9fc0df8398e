package operations

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// An operation that has left no work stays for historyTime if it is among the newest: historyEach with the same action on the same
	// copies, and historyTotal in all.
	historyTime               = 7 * 24 * time.Hour
	historyEach, historyTotal = 10, 1000
	// resultTime is how long any operation stays, so that its client can read the result.
	resultTime = 5 * time.Minute
)

// outdated returns the operations that the history has no room for, and when that changes. ops has the oldest first.
func outdated(ops []*store.VolumeOp, now time.Time) (out []*store.VolumeOp, again time.Time) {
	seen, total := map[string]int{}, 0
	for _, op := range slices.Backward(ops) {
		if !op.Cleaned || slices.ContainsFunc(op.Kept, func(k store.KeptVolume) bool { return !k.Until.IsZero() }) {
			continue
		}
		key := string(op.Action) + "/" + op.From + "/" + strings.Join(op.Volumes, "/")
		until := op.Since.Add(resultTime)
		if seen[key]++; seen[key] <= historyEach && total < historyTotal {
			until, total = op.Since.Add(historyTime), total+1
		}
		if until.After(now) {
			again = control.Earlier(again, until)
		} else {
			out = append(out, op)
		}
	}
	return out, again
}

// trim removes a batch of outdated operations. It returns when it has to run again, or zero.
func (q *queue) trim(ctx context.Context, ops []*store.VolumeOp, now time.Time) time.Time {
	old, again := outdated(ops, now)
	err := store.TransactOnce(ctx, q.cfg.Store, q.proposer, func(tx *store.Tx) error {
		for _, op := range old[:min(len(old), control.MaxBatch)] {
			tx.Remove(op)
		}
		maps.DeleteFunc(q.jobs, func(id string, j *job) bool { return j.run == nil && tx.VolumeOp(id) == nil })
		return nil
	})
	if err != nil {
		return now.Add(time.Second)
	}
	return again
}
