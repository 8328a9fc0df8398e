package long

import "math/rand/v2"

// Seed returns the seed of a test with a lab: always the same one, so that a failure comes from a change, but a new one in each long run.
func Seed() uint64 {
	if Run() {
		return rand.Uint64()
	}
	return 1
}
