// Package stats summarizes the rounds of a benchmark. Two slices that are compared have their values in the order of the rounds.
package stats

import "slices"

// Median returns the middle value or the mean of the two middle values, or zero if there is none.
func Median[T ~float64 | ~int64](v []T) T {
	if len(v) == 0 {
		return 0
	}
	v = slices.Sorted(slices.Values(v))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

// Percentile returns the first of the sorted values that at least percent % of them do not exceed (the nearest-rank method).
func Percentile[T any](sorted []T, percent int) T {
	return sorted[(len(sorted)*percent-1)/100]
}

// Ratios returns the ratio of each round. It returns nil if the numbers of rounds differ, or if a divisor is zero.
func Ratios(v, to []float64) (ratios []float64) {
	if len(v) != len(to) || slices.Contains(to, 0) {
		return nil
	}
	for i := range v {
		ratios = append(ratios, v[i]/to[i])
	}
	return ratios
}

// Ratio returns the median of the Ratios. Unlike a ratio of medians, it cancels changes of the machine's speed between rounds.
func Ratio(v, to []float64) float64 { return Median(Ratios(v, to)) }
