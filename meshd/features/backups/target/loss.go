package target

import (
	"context"
	"slices"
	"strings"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/schedule"
)

// compare finds the losses in the entries of earlier versions, and drops the loss that a user has accepted.
func compare(entries []entry, accepted string) {
	previous := map[[2]string]store.VolumeBackup{}
	for i, e := range entries {
		b, series := &entries[i].VolumeBackup, [2]string{e.Writer, e.Lineage}
		if !e.Compared {
			b.Loss, b.Compared = schedule.LossOf(previous[series], *b, false), true
		}
		// Earlier versions did not record restores, so growth has to stand for one.
		if b.Loss.After == accepted || !e.Compared && !schedule.Shrunk(*b) {
			b.Loss = store.Loss{}
		}
		previous[series] = *b
	}
}

// shrunkMoments returns the times, in Unix nanoseconds, at which a volume of a backup's group had shrunk or has no backup. open reports
// whether one of them has a loss that still waits for the user. Volumes are restored together, so all must keep the same moments.
func (s *Server) shrunkMoments(ctx context.Context, t target, path string, entries []entry) (moments map[int64]bool, open bool, err error) {
	moments, group := map[int64]bool{}, map[string]bool{path: true}
	for _, e := range entries {
		for member := range strings.FieldsSeq(e.Group) {
			group[member] = true
		}
	}
	for member := range group {
		list, err := s.entries(ctx, t, member)
		if r := s.summary(member); err != nil || r.Current().Loss.After != "" {
			return nil, true, err
		}
		whole := map[int64]bool{}
		for _, e := range list {
			whole[e.Time.UnixNano()] = !schedule.Shrunk(e.VolumeBackup)
		}
		for _, e := range entries { // a shrunk backup of the member may have expired already
			if !whole[e.Time.UnixNano()] && (member == path || slices.Contains(strings.Fields(e.Group), member)) {
				moments[e.Time.UnixNano()] = true
			}
		}
	}
	return moments, false, nil
}
