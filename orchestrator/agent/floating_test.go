package agent_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay/floating"
)

// addressCalls counts the reports of addresses, and fails the first one.
type addressCalls struct {
	agent.Client
	count atomic.Int32
}

func (c *addressCalls) Call(ctx context.Context, addr, path string, in, out any) error {
	if path != protocol.PathAddresses {
		return c.Client.Call(ctx, addr, path, in, out)
	}
	if c.count.Add(1) == 1 {
		return errors.New("no leader")
	}
	return nil
}

func TestAddressesAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, changed := newRig(t), make(chan struct{})
		var statuses atomic.Value
		statuses.Store([]floating.Status{})
		calls := &addressCalls{Client: r.cfg.Client}
		r.cfg.Client, r.cfg.AckPeriod = calls, time.Second
		r.cfg.Floating = func() ([]floating.Status, <-chan struct{}) { return statuses.Load().([]floating.Status), changed }
		r.start()
		step := func(what string, want int32, s ...floating.Status) {
			statuses.Store(s)
			changed <- struct{}{}
			time.Sleep(time.Second)
			if got := calls.count.Load(); got != want {
				t.Errorf("%s: %d calls in all, want %d", what, got, want)
			}
		}
		step("without addresses", 0)
		step("with a retry", 2, floating.Status{ID: "a"})
		step("after a move between others", 2, floating.Status{ID: "a", Claim: floating.Claim{Node: "other", Term: 1}})
		step("as the holder", 3, floating.Status{ID: "a", Holds: true})
	})
}
