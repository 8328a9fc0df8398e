package replay

import "sync/atomic"

// Budget limits the repetition of requests that a task may have processed, so that retries cannot multiply an overload.
type Budget struct{ debt atomic.Int64 }

// After a burst of retries, each further one needs price new requests.
const burst, price = 100, 5

// Earn counts a request.
func (b *Budget) Earn() {
	if b.debt.Load() > 0 {
		b.debt.Add(-1)
	}
}

// Spend reports whether a retry is allowed, and counts it.
func (b *Budget) Spend() bool {
	if b.debt.Add(price) <= burst*price {
		return true
	}
	b.debt.Add(-price)
	return false
}
