package limits

import (
	"maps"
	"slices"
	"time"
)

// Lookups limits the results of image lookups that a manager keeps until their services arrive.
const Lookups = 2000

// EvictOldest deletes the oldest entries of m until it has at most limit.
func EvictOldest[K comparable, V any](m map[K]V, limit int, timeOf func(V) time.Time) {
	for len(m) > limit {
		delete(m, slices.MinFunc(slices.Collect(maps.Keys(m)), func(a, b K) int { return timeOf(m[a]).Compare(timeOf(m[b])) }))
	}
}
