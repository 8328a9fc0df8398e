package cron

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/orchestrator/label"
)

// byTheManual applies the rules of Debian's cron(8) to each quarter of an hour in a year. A job that is not fixed runs whenever the clock
// matches. A fixed one makes up for the times that the clock has skipped, and ignores those that it repeats.
func byTheManual(zone *time.Location, from time.Time, fixed bool, matches func(time.Time) bool) (runs []time.Time) {
	const step = 15 * time.Minute
	clock := func(at time.Time) time.Time {
		at = at.In(zone)
		return time.Date(at.Year(), at.Month(), at.Day(), at.Hour(), at.Minute(), 0, 0, time.UTC)
	}
	handled := clock(from)
	for at := from.Add(step); at.Year() == from.Year(); at = at.Add(step) {
		due := !fixed && matches(clock(at))
		for fixed && handled.Before(clock(at)) {
			handled = handled.Add(step)
			due = due || matches(handled)
		}
		if due {
			runs = append(runs, at)
		}
	}
	return runs
}

func TestDaylightSavingTime(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	from := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	// Santiago and Havana change at midnight, Lord Howe by half an hour, and Troll by two hours.
	for _, name := range []string{
		"Europe/Berlin", "America/New_York", "America/Santiago", "America/Havana", "Australia/Lord_Howe", "Antarctica/Troll", "UTC",
	} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		check := func(spec string, fixed bool, matches func(time.Time) bool) {
			plan, err := Of(map[string]string{label.Schedule: spec, label.ScheduleTimezone: name})
			if err != nil {
				t.Fatal(err)
			}
			var got []time.Time
			for _, at := plan.Due(from, from); at.Year() == from.Year(); _, at = plan.Due(at, at) {
				got = append(got, at)
			}
			if want := byTheManual(zone, from, fixed, matches); !slices.EqualFunc(got, want, time.Time.Equal) {
				t.Errorf("%q in %s: the %d runs differ from cron's %d", spec, name, len(got), len(want))
			}
		}
		for _, hour := range []int{0, 1, 2, 3, 23} {
			minute, other := 15*random.IntN(4), random.IntN(24)
			check(fmt.Sprintf("%d %d,%d * * *", minute, hour, other), true, func(c time.Time) bool {
				return c.Minute() == minute && (c.Hour() == hour || c.Hour() == other)
			})
			check(fmt.Sprintf("%d %d * * sun", minute, hour), true, func(c time.Time) bool {
				return c.Minute() == minute && c.Hour() == hour && c.Weekday() == time.Sunday
			})
		}
		check("@daily", true, func(c time.Time) bool { return c.Minute() == 0 && c.Hour() == 0 })
		check("@hourly", false, func(c time.Time) bool { return c.Minute() == 0 })
		check("*/30 * * * *", false, func(c time.Time) bool { return c.Minute()%30 == 0 })
	}
}
