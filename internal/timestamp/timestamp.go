// Package timestamp parses the times that users give as "since" and "until". It follows the rules of the Docker Engine and its client,
// whose modules do not export their parser.
package timestamp

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Parse returns the time that text stands for:
//   - a duration before now, such as 1h30m
//   - a date with an optional time and zone, such as 2026-01-02 or 2026-01-02T15:04:05Z; without a zone, it has the offset of now
//   - seconds since 1970, as for ParseUnix
func Parse(text string, now time.Time) (time.Time, error) {
	if t, err := ParseUnix(text); err == nil && !strings.HasPrefix(text, "-") { // first, since "0" is also a duration
		return t, nil
	}
	if age, err := time.ParseDuration(text); err == nil {
		return now.Add(-age), nil
	}
	for _, clock := range []string{"", "T15", "T15:04", "T15:04:05"} {
		for _, zone := range []string{"", "Z07:00"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+zone, text, time.FixedZone(now.Zone())); err == nil {
				return t, nil
			}
		}
	}
	return time.Time{}, fmt.Errorf("%.50q is not a time: use a form such as 42m, 2026-12-24 or 2026-12-24T18:00:00Z", text)
}

// ParseUnix parses seconds since 1970, with optional decimal places.
func ParseUnix(text string) (time.Time, error) {
	whole, fraction, hasFraction := strings.Cut(text, ".")
	sec, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || hasFraction && (fraction == "" || strings.Trim(fraction, "0123456789") != "") {
		return time.Time{}, fmt.Errorf("%.50q is not a number of seconds since 1970", text)
	}
	nano, _ := strconv.ParseInt((fraction + "000000000")[:9], 10, 64) // it has only digits
	return time.Unix(sec, nano), nil
}

// FormatUnix is the inverse of ParseUnix.
func FormatUnix(t time.Time) string { return fmt.Sprintf("%d.%09d", t.Unix(), t.Nanosecond()) }
