package lvs

import "time"

const (
	// firstPause and lastPause bound the pause before a container that failed is set up again. It doubles with each failure.
	firstPause, lastPause = 100 * time.Millisecond, time.Minute
	// reported is the number of failures of a container that Set reports. They take some seconds.
	reported = 5
	// newFailures is the number of containers whose failures Set reports, and newFailureEvery the time after which it reports those of
	// another one. A container that ends after it has failed is replaced by another one, with another address.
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
	pause := min(firstPause<<min(f.times, 16), lastPause)
	return failure{err, f.times + 1, now.Add(pause)}
}

// tolerated reports whether the container has failed too often for Set to report it.
func (f failure) tolerated() bool { return f.times > reported }
