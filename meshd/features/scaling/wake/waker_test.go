package wake

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
)

func TestWakerMergesAndRetries(t *testing.T) {
	for failures, want := range map[int32]int32{0: 1, 3: 4, 1000: int32(wakeTimeout/pause) + 1} {
		synctest.Test(t, func(t *testing.T) {
			var sent atomic.Int32
			w := NewWaker(func(context.Context, demand.Wake) error {
				if sent.Add(1) <= failures {
					return errors.New("no leader")
				}
				return nil
			}, slog.Default())
			defer w.Close()
			for range 100 {
				w.Wake("db", "a test")
			}
			time.Sleep(time.Hour)
			if sent.Load() != want {
				t.Errorf("with %d failures: %d requests, want %d", failures, sent.Load(), want)
			}
		})
	}
}
