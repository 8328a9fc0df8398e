package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/meshd/features/backups/filestore"
)

// Limits of one attempt to remove old backups. The attempt after the next backup continues.
const (
	pruneTimeout      = 10 * time.Minute
	maxFailedRemovals = 100
)

// prune removes the backups that a schedule no longer needs after the one of the time now. It continues after a file that cannot be
// removed, which may be locked, and returns the first error.
func prune(ctx context.Context, to filestore.Store, b Schedule, now time.Time) error {
	if b.Keep == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, pruneTimeout)
	defer cancel()
	names, first := list(ctx, to, namePrefix+b.ID+"-") // a listing that is too long shrinks only if its beginning is pruned
	failed := 0
	for _, name := range surplus(names, b, now) {
		if err := to.Remove(ctx, name); err != nil {
			first = cmp.Or(first, err)
			if failed++; failed == maxFailedRemovals {
				break
			}
		}
	}
	return first
}

// surplus returns the files of a schedule that it does not keep, the oldest first. It keeps the newest files that are an interval
// apart, so that a burst of backups cannot displace the history. Files dated after now come from a wrong clock: they stay and do not count.
func surplus(names []string, b Schedule, now time.Time) []string {
	gap := b.Every - b.Every/100 - time.Second // clocks drift, and names have whole seconds
	var out []string
	kept, next := 0, now
	for _, name := range slices.Backward(slices.Compact(slices.Sorted(slices.Values(names)))) {
		switch schedule, at, ok := parseName(name); {
		case !ok || schedule != b.ID || at.After(now):
		case kept < b.Keep && !at.After(next):
			kept, next = kept+1, at.Add(-gap)
		default:
			out = append(out, name)
		}
	}
	slices.Reverse(out)
	return out
}
