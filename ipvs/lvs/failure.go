package lvs

import (
	"time"

	"github.com/meshd/meshd/internal/tick"
)

const (
	// firstPause and lastPause bound the backoff before a failed container is set up again. It doubles with each failure.
	firstPause, lastPause = 100 * time.Millisecond, time.Minute
	// reported is the number of failures of a container that Set reports. Together they span a few seconds.
	reported = 5
	// newFailures is the burst of failing containers that Set reports, and newFailureEvery the interval at which it may report
	// one more. A container that exits after a failure is replaced by a new one with another address.
	newFailures, newFailureEvery = 10, time.Minute
	// resetAfter is the time without a failure after which the next one counts as the first.
	resetAfter = time.Hour
)

// failure is the last failure to set up a container, and the number of them.
type failure struct {
	err   error
	times int
	// until is the end of the pause that follows.
	until time.Time
}

// next returns the failure after f.
func (f failure) next(err error, now time.Time) failure {
	if now.Sub(f.until) > resetAfter {
		f.times = 0
	}
	pause := tick.Backoff{Min: firstPause, Max: lastPause}.Delay(f.times + 1)
	return failure{err, f.times + 1, now.Add(pause)}
}

// tolerated reports whether the container has failed too often for Set to report it.
func (f failure) tolerated() bool { return f.times > reported }
