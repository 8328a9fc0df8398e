package tick

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		d := NewDemand()
		go d.Run(t.Context(), time.Second, func() bool { return calls.Add(1)%3 > 0 })
		for _, want := range []int32{0, 3, 6} {
			time.Sleep(time.Hour)
			if got := calls.Load(); got != want {
				t.Fatalf("%d calls, want %d", got, want)
			}
			d.Start()
		}
	})
}
