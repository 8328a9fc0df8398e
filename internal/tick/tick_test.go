package tick

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestEvery(t *testing.T) {
	const interval = 20 * time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	var at []time.Time
	start := time.Now()
	err := Every(ctx, interval, func() {
		if at = append(at, time.Now()); len(at) == 4 {
			cancel()
		}
	})
	if err != nil || len(at) != 4 {
		t.Fatalf("%d calls, %v", len(at), err)
	}
	if took := at[3].Sub(start); took < 3*interval { // a call may be late, but never early
		t.Errorf("four calls within %v", took)
	}
	if err := Every(ctx, interval, func() { t.Error("called after the end") }); err != nil {
		t.Error(err)
	}
}

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(300 * time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		if !Wait(ctx, time.Second) || time.Now().Nanosecond() != 0 {
			t.Errorf("waited until %v", time.Now())
		}
		cancel()
		if Wait(ctx, time.Second) || time.Now().Nanosecond() != 0 {
			t.Error("waited after the end")
		}
	})
}

func TestNext(t *testing.T) {
	for _, interval := range []time.Duration{time.Millisecond, 250 * time.Millisecond, time.Hour} {
		before := time.Now()
		next := Next(interval)
		if next <= 0 || next > interval || before.Add(next).Truncate(interval).Before(before.Truncate(interval)) {
			t.Errorf("%v until the next %v", next, interval)
		}
	}
}
