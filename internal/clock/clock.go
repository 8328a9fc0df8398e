// Package clock detects steps of the wall clock by comparing it with the monotonic clock.
//
// Code that deletes expired data asks [Watch.Passed] first, so that a wrong clock does not destroy data. DESIGN.md lists everything that
// depends on the wall clock.
package clock

import (
	"sync"
	"time"
)

const (
	// Tolerance is the largest difference between two clocks that is no step. It delays nothing noticeably.
	Tolerance = 10 * time.Second
	// probation is how long the wall clock must run without a step until it counts as right.
	probation = 24 * time.Hour
)

// Watch knows since when the wall clock has run without a step. A machine may boot with a wrong clock, so that time begins with the Watch.
// A suspension of the machine counts as a step. It is safe for concurrent use.
type Watch struct {
	// read returns the wall clock, and the monotonic time since the Watch began.
	read func() (time.Time, time.Duration)

	mu sync.Mutex
	// origin is the wall clock's time for the beginning of the Watch, as of the last reading.
	origin time.Time
	// stepped is the monotonic time of the reading that has found the last step.
	stepped time.Duration
}

// NewWatch returns a Watch that begins now.
func NewWatch() *Watch {
	began := time.Now()
	return &Watch{origin: began.Round(0), read: func() (time.Time, time.Duration) {
		now := time.Now()
		return now.Round(0), now.Sub(began)
	}}
}

// look reads the clocks. steady is the time since the last step, and step its size if this reading has found it.
func (w *Watch) look() (now time.Time, steady, step time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, elapsed := w.read()
	origin := now.Add(-elapsed)
	if shift := origin.Sub(w.origin); shift.Abs() > Tolerance {
		w.stepped, step = elapsed, shift
	}
	w.origin = origin
	return now, elapsed - w.stepped, step
}

// Step returns how far the wall clock has jumped since the last call of a method, or zero.
func (w *Watch) Step() time.Duration {
	_, _, step := w.look()
	return step
}

// Passed reports whether a time has passed so certainly that something may be deleted: the clock has run through it, or has been steady
// for a day.
func (w *Watch) Passed(t time.Time) bool {
	now, steady, _ := w.look()
	return !now.Before(t) && (now.Sub(t) <= steady+Tolerance || steady >= probation)
}

// IsAhead reports whether a time at which something has happened comes from a clock that was ahead of this one.
func IsAhead(t, now time.Time) bool { return t.Sub(now) > Tolerance }
