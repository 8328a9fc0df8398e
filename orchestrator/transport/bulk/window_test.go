package bulk

import (
	"testing"
	"time"
)

// simulateLink lets flows send over a link with an endless queue for 30 s. One starts every 200 ms. It returns the share of the link that
// they used after the first 10 s, and the longest time in the queue.
func simulateLink(mbit int64, rtt time.Duration, flows int) (used float64, longest time.Duration) {
	type flow struct {
		window
		state sendState
	}
	type packet struct {
		of          *flow
		size        int64
		sent, acked time.Duration
	}
	var all []*flow
	var inFlight []packet
	var busyUntil time.Duration
	for now := time.Duration(0); now < 30*time.Second; now += time.Millisecond {
		busyUntil = max(busyUntil, now)
		longest = max(longest, busyUntil-now)
		if len(all) < flows && now%(200*time.Millisecond) == 0 {
			all = append(all, &flow{window{opened: time.Unix(0, int64(now))}, sendState{minRTT: rtt + busyUntil - now}})
		}
		for ; len(inFlight) > 0 && inFlight[0].acked <= now; inFlight = inFlight[1:] {
			p, s := inFlight[0], inFlight[0].of.state
			p.of.state = sendState{s.acked + p.size, s.queued - p.size, min(s.minRTT, p.acked-p.sent)}
			if now > 10*time.Second {
				used += float64(p.size) * 8e-6 / 20 / float64(mbit)
			}
		}
		for _, f := range all {
			for room := f.room(time.Unix(0, int64(now)), f.state); room >= minWindow/2; room -= 16 << 10 {
				size := min(room, 16<<10)
				f.state.queued += size
				busyUntil += time.Duration(size * 8000 / mbit)
				inFlight = append(inFlight, packet{f, size, now, busyUntil + rtt})
			}
		}
	}
	return used, longest
}

func TestWindowKeepsQueuesShort(t *testing.T) {
	for _, mbit := range []int64{5, 50, 500} {
		for _, rtt := range []time.Duration{time.Millisecond, 30 * time.Millisecond, 150 * time.Millisecond} {
			for _, flows := range []int{1, 4, min(16, int(mbit))} { // each needs about 1 Mbit/s; see minWindow
				used, longest := simulateLink(mbit, rtt, flows)
				t.Logf("%d Mbit/s, %v, %d flows: %.0f%% used, queue of up to %v", mbit, rtt, flows, 100*used, longest)
				if used < 0.75 || longest > 400*time.Millisecond {
					t.Error("want at least 75%, and at most 400 ms")
				}
			}
		}
	}
}
