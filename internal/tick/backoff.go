package tick

import (
	"math/rand/v2"
	"time"
)

// Backoff is a delay that doubles from Min to Max with each failure.
type Backoff struct {
	Min, Max time.Duration
	// Jitter subtracts a random part of up to half, so that a thousand nodes do not retry at the same moment.
	Jitter   bool
	failures int
}

// Delay returns the delay after the nth failure, counted from 1.
func (b Backoff) Delay(n int) time.Duration {
	d := b.Min
	for ; n > 1 && d < b.Max; n-- {
		d *= 2
	}
	if d = min(d, b.Max); b.Jitter {
		d -= rand.N(d/2 + 1)
	}
	return d
}

// Next counts a failure and returns the delay after it.
func (b *Backoff) Next() time.Duration {
	b.failures++
	return b.Delay(b.failures)
}

// Reset makes the next failure the first.
func (b *Backoff) Reset() { b.failures = 0 }
