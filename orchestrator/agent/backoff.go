package agent

import (
	"math/rand/v2"
	"time"
)

// Backoff is a delay that doubles from Min to Max with each attempt. A random part of up to
// half is subtracted, so that a thousand nodes do not reconnect at the same moment.
type Backoff struct {
	Min, Max time.Duration
}

// DefaultBackoff returns the default of Config.Backoff.
func DefaultBackoff() Backoff { return Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second} }

func (b Backoff) withDefaults() Backoff {
	setDefault(&b.Min, DefaultBackoff().Min)
	setDefault(&b.Max, DefaultBackoff().Max)
	return b
}

// Delay returns the delay after the nth failed attempt, counted from 1.
func (b Backoff) Delay(n int) time.Duration {
	d := b.Min
	for i := 1; i < n && d < b.Max; i++ {
		d *= 2
	}
	d = min(d, b.Max)
	return d - time.Duration(rand.Int64N(int64(d)/2+1))
}
