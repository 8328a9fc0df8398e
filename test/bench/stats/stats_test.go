package stats

import (
	"math"
	"testing"
)

func TestSummaries(t *testing.T) {
	for name, c := range map[string]struct{ got, want float64 }{
		"median of an odd number":  {Median([]float64{9, 1, 2}), 2},
		"median of an even number": {Median([]float64{9, 1, 2, 3}), 2.5},
		"percentile at a rank":     {Percentile([]float64{1, 2, 3, 4}, 75), 3},
		"percentile between ranks": {Percentile([]float64{1, 2, 3, 4}, 76), 4},
		"ratio of paired rounds":   {Ratio([]float64{2, 4, 3}, []float64{1, 2, 6}), 2},
		"ratio with a lost round":  {Ratio([]float64{2, 4}, []float64{1}), 0},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestStudentT(t *testing.T) {
	for _, c := range []struct{ degrees, p, want float64 }{{2, 0.05, 2.920}, {4, 0.001, 7.173}, {9, 0.005, 3.250}} {
		if got := studentT(c.degrees, c.p); math.Abs(got/c.want-1) > 0.01 {
			t.Errorf("%+v: got %.3f", c, got)
		}
	}
}
