package clock

import (
	"testing"
	"time"
)

func TestOnlyTimesThatTheClockRanThroughHavePassed(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, step := range []time.Duration{time.Minute, -time.Minute, 10 * year, -10 * year} {
		start := time.Now().Round(0)
		var elapsed, offset time.Duration
		w := &Watch{origin: start, read: func() (time.Time, time.Duration) { return start.Add(elapsed + offset), elapsed }}
		elapsed = time.Hour
		if w.Step() != 0 || !w.Passed(start.Add(time.Minute)) || w.Passed(start.Add(2*time.Hour)) || w.Passed(start.Add(-time.Hour)) {
			t.Fatal("wrong before the step")
		}
		offset = step
		skipped := start.Add(elapsed + offset - 30*time.Second)
		if got := w.Step(); got != step || w.Passed(skipped) {
			t.Errorf("a step of %v is seen as %v, or the time before it has passed", step, got)
		}
		elapsed += probation - time.Minute
		if w.Passed(skipped) || !w.Passed(skipped.Add(time.Hour)) {
			t.Errorf("wrong on the day after a step of %v", step)
		}
		elapsed += time.Minute
		if !w.Passed(skipped) {
			t.Errorf("the clock is still doubted a day after a step of %v", step)
		}
	}
}
