package conntable

import "testing"

func TestLimitFollowsMemory(t *testing.T) {
	for gib, want := range map[float64]Limit{0.5: 98304, 2: 98304, 4: 229376, 8: 491520, 16: 1015808, 512: 1015808} {
		for _, reported := range []float64{0.9, 1} {
			if got := LimitFor(uint64(gib * reported * (1 << 30))); got != want {
				t.Errorf("%v of %v GiB: got %d, want %d", reported, gib, got, want)
			}
		}
	}
	if l := LimitFor(16 << 30); uint32(l)-l.Reserve() < 1_000_000 {
		t.Errorf("clients outside get %d of %d connections, want a million", uint32(l)-l.Reserve(), l)
	}
}
