package cron

import (
	"slices"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
)

// isFixed reports whether a valid spec names its minutes and its hours.
func isFixed(spec string) bool {
	fields := strings.Fields(spec)
	if strings.HasPrefix(spec, "@") {
		return fields[0] != "@hourly"
	}
	return !slices.ContainsFunc(fields[:2], func(f string) bool { return f[0] == '*' || f[0] == '?' })
}

// fixedTimes is due when the clock of a zone first reaches or passes one of its times.
type fixedTimes struct {
	// calendar works in UTC on the readings of that clock, where no hour is skipped or repeated.
	calendar cron.SpecSchedule
	zone     *time.Location
}

func atFixedTimes(calendar cron.SpecSchedule) fixedTimes {
	zone := calendar.Location
	calendar.Location = time.UTC
	return fixedTimes{calendar, zone}
}

// Next implements cron.Schedule.
func (f fixedTimes) Next(after time.Time) time.Time {
	for reading := f.calendar.Next(f.reading(after)); !reading.IsZero(); reading = f.calendar.Next(reading) {
		if at := f.firstReaches(reading); at.After(after) {
			return at.In(after.Location())
		}
	}
	return time.Time{}
}

// reading returns what the clock shows at a moment, as a time in UTC.
func (f fixedTimes) reading(at time.Time) time.Time {
	_, offset := at.In(f.zone).Zone()
	return at.UTC().Add(time.Duration(offset) * time.Second)
}

// firstReaches returns the first moment at which the clock shows a reading or a later one.
func (f fixedTimes) firstReaches(reading time.Time) time.Time {
	from := reading.Add(-24 * time.Hour) // no zone is that far ahead of UTC
	for {
		at := from.Add(max(reading.Sub(f.reading(from)), 0))
		_, change := from.In(f.zone).ZoneBounds()
		if change.IsZero() || at.Before(change) {
			return at
		}
		from = change
	}
}
