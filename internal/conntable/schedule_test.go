package conntable

import (
	"testing"
	"time"
)

// A sweep takes long on a large table, and on busy processors. The next one must come in time all the same.
func TestPauses(t *testing.T) {
	const limit = 3 * time.Minute
	for _, took := range []time.Duration{0, time.Millisecond, time.Second, time.Minute} {
		s := Schedule{took: took}
		usual, pressed := s.pause(false, false), s.pause(false, true)
		// One sweep finds the connection and has it reset, and the next one removes it.
		if total := 2*usual + (silence+ResetTime)*time.Second; total > limit {
			t.Errorf("after a sweep of %v, an entry outlasts its socket by %v", took, total)
		}
		if pressed > usual || pressed < time.Second {
			t.Errorf("after a sweep of %v, the pause is %v, and %v under pressure", took, usual, pressed)
		}
	}
}
