package throttle

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestSharedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shared Shared[int]
		calls := 0
		release := make(chan struct{})
		fn := func(ctx context.Context) (int, error) {
			calls++
			select {
			case <-release:
				return calls, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		}
		// The first request is cancelled, and the others still get the result.
		ctx, cancel := context.WithCancel(t.Context())
		type result struct {
			n   int
			err error
		}
		do := func(ctx context.Context) <-chan result {
			out := make(chan result, 1)
			go func() {
				n, err := shared.Do(ctx, fn)
				out <- result{n, err}
			}()
			synctest.Wait()
			return out
		}
		first, others := do(ctx), []<-chan result{do(t.Context()), do(t.Context())}
		cancel()
		if r := <-first; !errors.Is(r.err, context.Canceled) {
			t.Errorf("cancelled request: %+v", r)
		}
		release <- struct{}{}
		for _, other := range others {
			if r := <-other; r.n != 1 || r.err != nil {
				t.Errorf("other request: %+v", r)
			}
		}
		// A later request starts a new call, which ends when the request is cancelled.
		ctx, cancel = context.WithCancel(t.Context())
		later := do(ctx)
		cancel()
		if r := <-later; r.err == nil || calls != 2 {
			t.Errorf("later request: %+v after %d calls", r, calls)
		}
	})
}
