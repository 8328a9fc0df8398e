package table

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/meshd/meshd/test/bench/stats"
)

// Base and Ours name the columns that CompareBuilds compares.
const Base, Ours = "base", "meshd"

const (
	// falseAlarms is the share of runs in which noise alone may fail one of the figures.
	falseAlarms = 0.05
	// maxNoise is the difference between a figure and its double. Rounds with more noise say nothing.
	maxNoise = 2.0 / 3
	// MinRounds is the number of rounds below which the noise is unknown.
	MinRounds = 3
)

// CompareBuilds prints the figures of both builds, and returns an error for each in which this build loses more than the noise.
// It also fails if most figures are too noisy to show a loss.
func (t *Table) CompareBuilds(w io.Writer) error {
	rows := slices.DeleteFunc(slices.Clone(t.Rows), func(row string) bool { return len(t.Values(row, Base)) == 0 })
	if len(rows) == 0 {
		return nil
	}
	var errs []error
	var unknown int
	Head(w, "", Base, Ours, "loss, %", "noise, %", "verdict")
	for _, row := range rows {
		base, ours := t.Values(row, Base), t.Values(row, Ours)
		loss, noise := stats.Difference(base, ours, falseAlarms/float64(len(rows)))
		if strings.HasSuffix(row, "/s") { // a rate, of which more is better
			loss = -loss
		}
		verdict := "within noise"
		switch {
		case loss > noise:
			verdict = "worse"
			errs = append(errs, fmt.Errorf("%s: %.0f %% worse than the base, with %.0f %% of noise", row, 100*loss, 100*noise))
		case loss < -noise:
			verdict = "better"
		case noise > maxNoise:
			verdict = "too noisy"
			unknown++
		}
		Row(w, row, Spread(base), Spread(ours), fmt.Sprintf("%+.0f", 100*loss), fmt.Sprintf("%.0f", 100*noise), verdict)
	}
	if 2*unknown > len(rows) {
		errs = append(errs, fmt.Errorf("%d of %d figures are too noisy for a verdict: run more rounds, on an idle machine", unknown, len(rows)))
	}
	return errors.Join(errs...)
}
