package changelog

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The log is compared with a plain list of all changes.
func TestChangeLog(t *testing.T) {
	const keys, limit = 20, 10
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	var log Log[int]
	var all []int
	for range 2000 {
		if rng.IntN(3) > 0 {
			k := rng.IntN(keys)
			log.Add(k)
			all = append(all, k)
		} else {
			log.Trim(limit)
		}
		position := max(0, len(all)-rng.IntN(2*keys))
		var want []int
		for _, k := range slices.Backward(all[position:]) {
			if !slices.Contains(want, k) {
				want = append(want, k)
			}
		}
		if got := log.Since(uint64(position)); log.Reaches(uint64(position)) && !slices.Equal(got, want) {
			t.Fatalf("since %d of %d: %v, want %v", position, len(all), got, want)
		}
		if !log.Reaches(uint64(position)) && len(want) <= limit {
			t.Fatalf("the log does not have the last %d keys", len(want))
		}
	}
	if int(log.Position()) != len(all) {
		t.Errorf("position %d after %d changes", log.Position(), len(all))
	}
}
