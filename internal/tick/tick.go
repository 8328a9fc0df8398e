// Package tick provides timers for periodic work, and backoff for retries.
//
// An idle node spends more CPU time on waking up than on the work itself. [Every] and [Wait] therefore fire at multiples of their interval,
// so that one wakeup serves all components of the daemon.
//
// [Backoff] computes the delay before a retry, and [Sleep] waits for it. [Wake] signals a waiting loop that it has work. [Demand] runs a
// goroutine only while there is work.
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
