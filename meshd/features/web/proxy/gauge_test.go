package proxy

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestAverageIsWeightedByTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g useGauge
		for range 1000 {
			g.Add(20)
			time.Sleep(time.Millisecond)
			g.Add(-20)
			time.Sleep(9 * time.Millisecond)
		}
		if u := g.Read(); math.Abs(u.Requests-2) > 0.02 || u.Idle != 9*time.Millisecond {
			t.Errorf("got %+v, want 2 requests, idle for 9ms", u)
		}
	})
}
