package dashboard

import (
	"context"
	"hash/maphash"
)

// clientSemaphore is a per-client semaphore that limits concurrent operations. Like attempts, it uses a fixed-size hash table.
type clientSemaphore struct {
	seed  maphash.Seed
	taken [limiters]chan struct{}
}

func newClientSemaphore(atOnce int) *clientSemaphore {
	t := &clientSemaphore{seed: maphash.MakeSeed()}
	for i := range t.taken {
		t.taken[i] = make(chan struct{}, atOnce)
	}
	return t
}

// take waits for a free slot for client, and returns a function that releases it. It fails if ctx ends first.
func (t *clientSemaphore) take(ctx context.Context, client string) (end func(), err error) {
	taken := t.taken[maphash.String(t.seed, client)%limiters]
	select {
	case taken <- struct{}{}:
		return func() { <-taken }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
