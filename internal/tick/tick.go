// Package tick aligns the daemon's periodic work to reduce wakeups. An idle node spends more CPU time on waking up than on the work
// itself. All components therefore run at multiples of their interval, so that one wakeup serves them all.
// The package also has the pauses between retries: Sleep and Backoff. Wake tells a waiting loop that there is work.
package tick

import (
	"context"
	"time"
)

// Next returns the time until the next multiple of interval.
func Next(interval time.Duration) time.Duration {
	return interval - time.Duration(time.Now().UnixNano())%interval
}

// Wait waits until the next multiple of interval. It returns false if ctx ends first. Unlike Every, it works with testing/synctest.
func Wait(ctx context.Context, interval time.Duration) bool { return Sleep(ctx, Next(interval)) }

// Sleep waits for d, or until ctx ends. It returns false if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 { // this needs no timer
		return ctx.Err() == nil
	}
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// Wake wakes the receiver of c, now or when it next receives. It does not block. Give c a buffer of one, so that calls are merged but not lost.
func Wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
