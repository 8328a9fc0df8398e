package conditions

import (
	"context"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/store"
)

// A search for the largest thing on a disk visits all files, so the pause after it is searchRest times as long, and at least searchPause.
const searchPause, searchTimeout, searchRest = 30 * time.Second, 10 * time.Minute, 100

// search is the result of Tasks.Largest, and when it is outdated.
type search struct {
	largest store.Condition
	until   time.Time
}

// findLargest adds what takes most of the first disk that is short of space. It searches in the background.
func (m *monitor) findLargest(ctx context.Context) {
	i := slices.IndexFunc(m.found, func(c store.Condition) bool { return c.Type == store.DiskLow || c.Type == store.DiskFilling })
	if i < 0 {
		m.search, m.searching = search{}, nil
		return
	}
	if m.searching == nil && time.Now().After(m.search.until) {
		dir, last, start, result := m.found[i].Name, m.search, time.Now(), make(chan search, 1)
		m.searching = result
		m.searchers.Go(func() {
			limited, cancel := context.WithTimeout(ctx, searchTimeout)
			defer cancel()
			if largest := m.Tasks.Largest(limited, dir); ctx.Err() == nil { // otherwise the next session searches again
				last = search{largest, time.Now().Add(max(searchPause, searchRest*time.Since(start)))}
			}
			result <- last
		})
	}
	if m.searching != nil {
		select {
		case next := <-m.searching:
			if was := m.search.largest.Total; max(next.largest.Total-was, was-next.largest.Total) < was/10 { // each change is a write
				next.largest.Total = was
			}
			m.search, m.searching = next, nil
		case <-time.After(time.Second):
		}
	}
	if m.search.largest.Type != "" {
		m.add(m.search.largest)
	}
}
