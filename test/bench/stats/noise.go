package stats

import "math"

// steadyNoise allows for differences between two clusters of one build that last for a whole run, such as the size of a heap.
// Rounds cannot measure those.
const steadyNoise = 0.05

// Difference returns by how much ours exceeds base on average, and the noise that equal builds exceed with a probability of at
// most p (a paired t-test). Each round's difference is relative to the mean of its two values, because one of them may be zero.
func Difference(base, ours []float64, p float64) (mean, noise float64) {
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
