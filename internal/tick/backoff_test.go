package tick

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	b := Backoff{Min: time.Second, Max: 5 * time.Second}
	for range 2 {
		for i, want := range []time.Duration{1, 2, 4, 5, 5} {
			if got := b.Next(); got != want*time.Second {
				t.Errorf("delay %d is %v, want %v", i+1, got, want*time.Second)
			}
		}
		b.Reset()
	}
	b.Jitter = true
	least, most := b.Max, time.Duration(0)
	for range 1000 {
		d := b.Delay(math.MaxInt)
		least, most = min(least, d), max(most, d)
	}
	if least < b.Max/2 || most > b.Max || least == most {
		t.Errorf("delays with jitter are %v to %v, want %v to %v", least, most, b.Max/2, b.Max)
	}
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		if !Sleep(ctx, time.Second) || time.Since(start) != time.Second {
			t.Error("want true after a second")
		}
		if Sleep(ctx, time.Hour) || Sleep(ctx, 0) || time.Since(start) != time.Minute {
			t.Error("want false as soon as the context has ended")
		}
	})
}
