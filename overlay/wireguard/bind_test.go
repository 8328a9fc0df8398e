package wireguard

import (
	"slices"
	"testing"
)

func TestOnlyStreamsWait(t *testing.T) {
	full := func(n int) []int { return slices.Repeat([]int{1400}, n) }
	for name, c := range map[string]struct {
		reads [][]int
		waits bool
	}{
		"round trips":              {slices.Repeat([][]int{{100}}, 100), false},
		"requests of some packets": {slices.Repeat([][]int{{100}, full(10)}, 100), false},
		"a stream":                 {slices.Repeat([][]int{full(2)}, 10), true},
		"its end":                  {[][]int{full(20), {1400, 100}}, false},
		"a backlog":                {[][]int{full(20), full(64)}, false},
	} {
		var stream coalescer
		for _, sizes := range c.reads {
			stream.note(sizes)
		}
		if stream.waits != c.waits {
			t.Errorf("%s: waits is %v", name, stream.waits)
		}
	}
}
