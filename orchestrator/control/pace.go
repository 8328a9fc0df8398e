package control

import "time"

const (
	// pausePerTask is the pause after a service was reconciled, for each of its tasks. It
	// is two to four times as long as the reconciliation takes.
	pausePerTask = 10 * time.Microsecond
	// minPause is the shortest pause that is worthwhile.
	minPause = 5 * time.Millisecond
)

// Pace limits how often large services are reconciled. The cost grows with the number of
// tasks, and when thousands of tasks start or stop, each one asks for another
// reconciliation. Pace maps services to the time from which they may be reconciled again.
type Pace map[string]time.Time

// Reconciled records that a service with the given number of tasks was reconciled.
func (p Pace) Reconciled(service string, tasks int, now time.Time) {
	if d := time.Duration(tasks) * pausePerTask; d >= minPause {
		p[service] = now.Add(d)
	}
}

// Due returns the services that may be reconciled now. again is when the next of the others
// is due, or zero if there are none.
func (p Pace) Due(services map[string]bool, now time.Time) (due map[string]bool, again time.Time) {
	due = make(map[string]bool, len(services))
	for id := range services {
		at, paused := p[id]
		if paused && at.After(now) {
			again = Earlier(again, at)
			continue
		}
		delete(p, id)
		due[id] = true
	}
	return due, again
}
