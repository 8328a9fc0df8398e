package tick

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		expect := func(when string, want int32) {
			t.Helper()
			if synctest.Wait(); calls.Load() != want {
				t.Fatalf("%s: %d calls, want %d", when, calls.Load(), want)
			}
		}
		d := NewDemand()
		d.Wake()
		stop := d.Start(t.Context(), func(context.Context) { calls.Add(1); time.Sleep(time.Second) })
		expect("after a Wake before Start", 1)
		d.Wake()
		d.Wake()
		expect("during the work", 1)
		d.group.Wait() // no goroutine remains
		expect("after the work", 2)
		d.Wake()
		expect("after a pause", 3)
		began := time.Now()
		if stop(); time.Since(began) != time.Second {
			t.Errorf("stop returned after %v, want it to wait for the work", time.Since(began))
		}
		d.Wake()
		expect("after stop", 3)
	})
}

// Each Wake races with the end of the goroutine. A lost one is a deadlock, which synctest reports.
func TestDemandLosesNoWake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, worked := NewDemand(), make(chan struct{})
		defer d.Start(t.Context(), func(context.Context) { worked <- struct{}{} })()
		for range 10_000 {
			d.Wake()
			<-worked
		}
	})
}
