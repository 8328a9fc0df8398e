package rpc_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func TestRateLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := rpc.NewRateLimiter(1, 10)
		began := time.Now()
		for range 12 {
			noError(t, p.Wait(t.Context(), "busy", 1))
		}
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("12 requests took %v", took)
		}
		if err := p.Wait(t.Context(), "busy", 5); !errdefs.IsResourceExhausted(err) {
			t.Errorf("request above the maximum delay: %v", err)
		}
		noError(t, p.Wait(t.Context(), "busy", 1)) // the rejected request used nothing
		if p.Allow("busy") || !p.Allow("idle") {
			t.Error("Allow does not count per node")
		}
		began = time.Now()
		for i := range 1000 { // other nodes are not affected, and are removed later
			noError(t, p.Wait(t.Context(), fmt.Sprint("node", i), 1000))
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("other nodes were delayed by %v", took)
		}
	})
}
