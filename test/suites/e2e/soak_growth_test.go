package e2e

import (
	"slices"
	"testing"
)

// leastSamples gives each period of keepsGrowing so many rounds that one leaked object in each exceeds the slack.
const leastSamples = 6 * (slackCount + 1)

// keepsGrowing ignores the first half of the values as warm-up, and returns the lowest value in each third of the rest. It reports
// whether both steps between them exceed slack. Peaks, a sawtooth and a single step do not raise the lowest value twice.
func keepsGrowing(values []int64, slack int64) (lows [3]int64, grows bool) {
	rest := values[len(values)/2:]
	for i := range lows {
		lows[i] = slices.Min(rest[i*len(rest)/3 : (i+1)*len(rest)/3])
	}
	return lows, lows[1]-lows[0] > slack && lows[2]-lows[1] > slack
}

func TestKeepsGrowing(t *testing.T) {
	for name, c := range map[string]struct {
		value func(round int64) int64
		grows bool
	}{
		"constant":            {func(int64) int64 { return 7 }, false},
		"warm-up":             {func(i int64) int64 { return 100 * min(i, 100) }, false},
		"sawtooth":            {func(i int64) int64 { return 100 * (i % 23) }, false},
		"slow sawtooth":       {func(i int64) int64 { return 100 * (i % 70) }, false},
		"one step":            {func(i int64) int64 { return 1000 * (i / 110) }, false},
		"within the slack":    {func(i int64) int64 { return i / 10 }, false},
		"leak":                {func(i int64) int64 { return 5000 + i }, true},
		"leak in some rounds": {func(i int64) int64 { return i / 4 }, true},
		"leak and sawtooth":   {func(i int64) int64 { return i + 100*(i%8) }, true},
		"leak after a peak":   {func(i int64) int64 { return max(i, 1000-20*i) }, true},
	} {
		var values []int64
		for i := range int64(160) {
			values = append(values, c.value(i))
		}
		if lows, grows := keepsGrowing(values, slackCount); grows != c.grows {
			t.Errorf("%s: got %t for %v, want %t", name, grows, lows, c.grows)
		}
	}
}
