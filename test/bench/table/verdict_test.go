package table

import (
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"testing"
)

// noisyRun returns eight rounds of 30 figures. The machine's speed varies by half between rounds, and each value by the given
// share. The builds differ only in one row, by factor.
func noisyRun(r *rand.Rand, noise float64, row string, factor float64) *Table {
	t := &Table{values: map[cell][]float64{}}
	for i := range 30 {
		var base, ours []float64
		for range 8 {
			speed := 1 + r.Float64()/2
			base = append(base, speed*math.Exp(noise*r.NormFloat64()))
			ours = append(ours, speed*math.Exp(noise*r.NormFloat64())*factor)
		}
		t.setBuilds(row, base, ours)
		row, factor = fmt.Sprint("figure ", i), 1
	}
	return t
}

func TestVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		row           string
		noise, factor float64
		fails         bool
	}{
		"equal":                     {"time, s", 0.1, 1, false},
		"equal on a busy machine":   {"time, s", 0.2, 1, false},
		"too noisy to tell":         {"time, s", 0.6, 1, true},
		"small steady difference":   {"memory, MiB", 0.001, 1.03, false},
		"faster":                    {"time, s", 0.1, 0.5, false},
		"higher rate":               {"requests/s", 0.1, 2, false},
		"slower":                    {"time, s", 0.1, 1.6, true},
		"slower on a quiet machine": {"time, s", 0.02, 1.15, true},
		"lower rate":                {"requests/s", 0.1, 0.6, true},
	} {
		const runs = 40
		r, wrong := rand.New(rand.NewPCG(1, 2)), 0
		for range runs {
			if err := noisyRun(r, c.noise, c.row, c.factor).CompareBuilds(io.Discard); (err != nil) != c.fails {
				wrong++
			}
		}
		if wrong > falseAlarms*runs {
			t.Errorf("%s: %d of %d verdicts are wrong", name, wrong, runs)
		}
	}
}

func TestVerdictWithZeros(t *testing.T) {
	for fails, lost := range map[bool][]float64{false: {0, 0, 0}, true: {0.1, 2, 0.5}} {
		table := &Table{values: map[cell][]float64{}}
		table.setBuilds("calls lost, %", []float64{0, 0, 0}, lost)
		if err := table.CompareBuilds(io.Discard); (err != nil) != fails {
			t.Errorf("%v: error %v, want one: %v", lost, err, fails)
		}
	}
}

// setBuilds adds a row with all rounds of both builds.
func (t *Table) setBuilds(row string, base, ours []float64) {
	t.Rows = append(t.Rows, row)
	t.values[cell{row, Base}], t.values[cell{row, Ours}] = base, ours
}
