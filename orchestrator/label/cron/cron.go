// Package cron parses the labels of scheduled jobs and calculates when they are due. It reads no
// clock, so callers pass the time.
//
//	LABEL                      VALUE
//	mesh.schedule              five fields as in crontab(5), or @daily, @every 1h ...
//	mesh.schedule.timezone     name from the IANA database, default UTC
//	mesh.schedule.concurrency  forbid (default), allow or replace
//	mesh.schedule.missed       run (default) or skip
//	mesh.schedule.history      number of past runs that keep their tasks
//
// Daylight saving time has the same effect as under Debian's cron. A job at fixed times neither loses nor repeats a run. A job whose
// minute or hour begins with an asterisk follows the clock.
package cron

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/meshd/meshd/orchestrator/label"
)

// Concurrency determines what happens when a run is due while the previous one is in
// progress.
type Concurrency string

// The values of Concurrency.
const (
	// Forbid skips the new run.
	Forbid Concurrency = "forbid"
	// Allow lets both runs proceed.
	Allow Concurrency = "allow"
	// Replace stops the tasks of the previous run.
	Replace Concurrency = "replace"
)

// maxHistory is the maximum of mesh.schedule.history.
const maxHistory = 1000

// Late is the delay after which a run counts as missed.
const Late = time.Minute

// Plan is the schedule of a job.
type Plan struct {
	Concurrency Concurrency
	// SkipMissed skips missed runs. By default, one run makes up for all that were missed.
	SkipMissed bool
	// History is the number of past runs that keep their tasks, or negative if it is not
	// set.
	History int

	times cron.Schedule
}

// Of parses the labels of a service. It returns nil if they contain no schedule. Errors
// name the label.
func Of(labels map[string]string) (*Plan, error) {
	if err := rejectUnknown(labels); err != nil {
		return nil, err
	}
	text, ok := labels[label.Schedule]
	if !ok {
		for _, l := range settings {
			if _, found := labels[l]; found {
				return nil, fmt.Errorf("label %s needs label %s", l, label.Schedule)
			}
		}
		return nil, nil
	}
	p := &Plan{Concurrency: Forbid, History: -1}
	var err error
	if p.times, err = parse(label.Schedule, text, labels[label.ScheduleTimezone]); err != nil {
		return nil, err
	}
	switch c := Concurrency(labels[label.ScheduleConcurrency]); c {
	case "":
	case Forbid, Allow, Replace:
		p.Concurrency = c
	default:
		return nil, fmt.Errorf("label %s: %q is not one of forbid, allow, replace", label.ScheduleConcurrency, c)
	}
	switch m := labels[label.ScheduleMissed]; m {
	case "", "run":
	case "skip":
		p.SkipMissed = true
	default:
		return nil, fmt.Errorf("label %s: %q is neither run nor skip", label.ScheduleMissed, m)
	}
	if h, found := labels[label.ScheduleHistory]; found {
		if p.History, err = strconv.Atoi(h); err != nil || p.History < 0 || p.History > maxHistory {
			return nil, fmt.Errorf("label %s: %q is not a number from 0 to %d", label.ScheduleHistory, h, maxHistory)
		}
	}
	return p, nil
}

// settings are the labels that refine label.Schedule.
var settings = label.Below(label.Schedule)

func rejectUnknown(labels map[string]string) error {
	for l := range labels {
		if strings.HasPrefix(l, label.Schedule+".") && !slices.Contains(settings, l) {
			return fmt.Errorf("unknown label %s; known labels are %s, %s", l, label.Schedule, strings.Join(settings, ", "))
		}
	}
	return nil
}

// Times parses the value of another label that has the form of mesh.schedule. next returns the first time after a given one.
func Times(key, text string) (next func(time.Time) time.Time, err error) {
	times, err := parse(key, text, "")
	if err != nil {
		return nil, err
	}
	return times.Next, nil
}

// parse parses the times in a label. They may start with a time zone, as in crontab files
// (CRON_TZ=Europe/Berlin 0 5 * * *). The local time zone is never used, because it may
// differ between managers.
func parse(key, text, zone string) (cron.Schedule, error) {
	spec := strings.TrimSpace(text)
	for _, prefix := range []string{"CRON_TZ=", "TZ="} {
		rest, found := strings.CutPrefix(spec, prefix)
		if !found {
			continue
		}
		name, fields, _ := strings.Cut(rest, " ")
		if zone != "" && zone != name {
			return nil, fmt.Errorf("label %s specifies time zone %s, but label %s specifies %s", key, name, label.ScheduleTimezone, zone)
		}
		zone, spec = name, strings.TrimSpace(fields)
		break
	}
	zone = cmp.Or(zone, "UTC")
	if _, err := time.LoadLocation(zone); err != nil || zone == "Local" || strings.ContainsAny(zone, " \t") {
		return nil, fmt.Errorf("label %s: unknown time zone %q", key, zone)
	}
	if spec == "" || strings.Contains(spec, "TZ=") {
		return nil, fmt.Errorf("label %s: %q has no times, want five fields such as \"0 5 * * *\"", key, text)
	}
	times, err := cron.ParseStandard("CRON_TZ=" + zone + " " + spec)
	if err != nil {
		return nil, fmt.Errorf("label %s: %q: %w", key, text, err)
	}
	if times.Next(time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)).IsZero() { // a leap year, so that 29 February occurs
		return nil, fmt.Errorf("label %s: %q never occurs", key, text)
	}
	if calendar, ok := times.(*cron.SpecSchedule); ok && isFixed(spec) {
		return atFixedTimes(*calendar), nil
	}
	return times, nil
}

// maxMissed is the maximum number of missed times that are evaluated one by one.
const maxMissed = 1000

// Due returns the latest scheduled time after since and up to now, or zero if there is
// none, and the next one after it. next is zero if the schedule has ended.
func (p *Plan) Due(since, now time.Time) (due, next time.Time) {
	next = p.times.Next(since)
	for range maxMissed {
		if next.IsZero() || next.After(now) {
			return due, next
		}
		due, next = next, p.times.Next(next)
	}
	return now, p.times.Next(now) // after so many missed times, the exact one does not matter
}
