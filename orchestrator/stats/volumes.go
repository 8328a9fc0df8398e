package stats

import (
	"time"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes/backups/schedule"
	"github.com/meshd/meshd/orchestrator/volumes/health"
)

// Volumes sums up backups and operations. It has no entries for single volumes, of which a service may have thousands.
type Volumes struct {
	// BackedUp has the oldest among the newest backups of a service's volumes, by its name. It is zero if a volume has none.
	BackedUp map[string]time.Time
	// Problems counts by service and kind, and Operations those that have not ended by action and phase.
	Problems, Operations map[[2]string]int
}

func volumesOf(v *store.View, now time.Time) Volumes {
	out := Volumes{map[string]time.Time{}, map[[2]string]int{}, map[[2]string]int{}}
	for _, s := range schedule.Statuses(v, now) {
		if oldest, ok := out.BackedUp[s.Service]; !ok || s.Newest.Before(oldest) {
			out.BackedUp[s.Service] = s.Newest
		}
	}
	for _, t := range health.Find(v, now) {
		out.Problems[[2]string{t.Service, string(t.Kind)}]++
	}
	for _, op := range v.VolumeOps() {
		if !op.Ended() {
			out.Operations[[2]string{string(op.Action), string(op.Phase)}]++
		}
	}
	return out
}
