package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

const (
	// falseAlarms is the share of runs in which noise alone may fail one of the figures.
	falseAlarms = 0.05
	// steadyNoise allows for differences between two clusters of one build that last for a whole run, such as the size of a heap.
	// Rounds cannot measure those.
	steadyNoise = 0.05
	// maxNoise is the difference between a figure and its double. Rounds with more noise say nothing.
	maxNoise = 2.0 / 3
	// minRounds is the number of rounds below which the noise is unknown.
	minRounds = 3
)

// compareBuilds prints the figures of both builds, and returns an error for each in which this build loses more than the noise.
// It also fails if most figures are too noisy to show a loss.
func (t *table) compareBuilds(w io.Writer) error {
	rows := slices.DeleteFunc(slices.Clone(t.rows), func(row string) bool { return len(t.values[row][baseName]) == 0 })
	if len(rows) == 0 {
		return nil
	}
	var errs []error
	var unknown int
	fmt.Fprintf(w, "\n| | %s | %s | loss, %% | noise, %% | verdict |\n|---|---|---|---|---|---|\n", baseName, ourName)
	for _, row := range rows {
		base, ours := t.values[row][baseName], t.values[row][ourName]
		loss, noise := difference(base, ours, falseAlarms/float64(len(rows)))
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
		fmt.Fprintf(w, "| %s | %s | %s | %+.0f | %.0f | %s |\n", row, cell(base), cell(ours), 100*loss, 100*noise, verdict)
	}
	if 2*unknown > len(rows) {
		errs = append(errs, fmt.Errorf("%d of %d figures are too noisy for a verdict: run more rounds, on an idle machine", unknown, len(rows)))
	}
	return errors.Join(errs...)
}

// difference returns by how much ours exceeds base on average, and the noise that equal builds exceed with a probability of at
// most p (a paired t-test). Each round's difference is relative to the mean of its two values, because one of them may be zero.
func difference(base, ours []float64, p float64) (mean, noise float64) {
	n := float64(len(base))
	var squares float64
	for i := range base {
		if ours[i] != base[i] {
			d := 2 * (ours[i] - base[i]) / (ours[i] + base[i])
			mean += d / n
			squares += d * d
		}
	}
	variance := max(0, squares-n*mean*mean) / (n - 1)
	return mean, steadyNoise + studentT(n-1, p)*math.Sqrt(variance/n)
}

// studentT returns the value that Student's t with the given degrees of freedom exceeds with probability p. It integrates the
// density over the angle atan(t/√degrees), where that is a power of the cosine.
func studentT(degrees, p float64) float64 {
	const step = 1e-3
	above, _ := math.Lgamma((degrees + 1) / 2)
	below, _ := math.Lgamma(degrees / 2)
	scale, angle := math.Exp(above-below)/math.SqrtPi, math.Pi/2
	for ; p > 0; angle -= step {
		p -= scale * math.Pow(math.Cos(angle-step/2), degrees-1) * step
	}
	return math.Sqrt(degrees) * math.Tan(angle)
}
