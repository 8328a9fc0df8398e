package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Default is the policy without a label. Its first rule lets a backup that a user has asked for outlast the next one.
const Default = "1d,daily=7,weekly=4,monthly=6"

// All is the policy that removes nothing.
const All = "all"

// maxCount limits each number of a policy.
const maxCount = 10000

// periods are the names of the rules that keep one backup in each period of the calendar.
var periods = [...]string{"hourly", "daily", "weekly", "monthly", "yearly"}

// periodsOf returns the numbers of the periods that contain t, in UTC.
func periodsOf(t time.Time) [len(periods)]int {
	t = t.UTC()
	year, week := t.ISOWeek()
	day := t.Year()*1000 + t.YearDay()
	return [...]int{day*24 + t.Hour(), day, year*100 + week, t.Year()*100 + int(t.Month()), t.Year()}
}

// Policy keeps each backup that any of its rules keeps. The zero value keeps all.
type Policy struct {
	last, hours int
	each        [len(periods)]int
}

// Parse returns the policy of a label: "all", or a list of rules such as "10", "30d" and "daily=7". An empty text means Default.
func Parse(text string) (p Policy, err error) {
	if text == All {
		return p, nil
	}
	for rule := range strings.SplitSeq(cmp.Or(text, Default), ",") {
		field, number, unit := p.field(strings.TrimSpace(rule))
		n, err := strconv.Atoi(number)
		if err != nil || n < 1 || n > maxCount {
			return Policy{}, fmt.Errorf("%.40q is not a number from 1 to %d, a time such as 48h, 30d, 8w or 1y, or a rule such as daily=7 (%s)",
				rule, maxCount, strings.Join(periods[:], ", "))
		}
		if *field != 0 {
			return Policy{}, fmt.Errorf("%.40q repeats an earlier rule", rule)
		}
		*field = n * unit
	}
	return p, nil
}

// field returns what a rule sets. There is no unit "m", because minutes instead of months would lose backups.
func (p *Policy) field(rule string) (field *int, number string, unit int) {
	if name, number, _ := strings.Cut(rule, "="); slices.Contains(periods[:], name) {
		return &p.each[slices.Index(periods[:], name)], number, 1
	}
	for suffix, hours := range map[string]int{"h": 1, "d": 24, "w": 7 * 24, "y": 366 * 24} {
		if number, ok := strings.CutSuffix(rule, suffix); ok {
			return &p.hours, number, hours
		}
	}
	return &p.last, rule, 1
}

// Keeps reports which backups stay. times has them in the order in which they were made. The last one always stays, and ages count
// from it. Those with a later time come from a wrong clock: they stay and do not count.
func (p Policy) Keeps(times []time.Time) []bool {
	keep, left := make([]bool, len(times)), p
	var previous [len(periods)]int
	for i, t := range slices.Backward(times) {
		age := times[len(times)-1].Sub(t)
		if p == (Policy{}) || age < 0 {
			keep[i] = true
			continue
		}
		// With a time, the second newest stays too. Otherwise one jump of the clock or a long outage would leave a single backup.
		keep[i] = left.last > 0 || p.hours > 0 && (age.Hours() <= float64(p.hours) || i == len(times)-2)
		left.last--
		for rule, period := range periodsOf(t) {
			if left.each[rule] > 0 && period != previous[rule] {
				keep[i], previous[rule] = true, period
				left.each[rule]--
			}
		}
	}
	return keep
}
