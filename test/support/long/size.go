package long

import "testing"

// Size returns full in the long run, and otherwise usual. Both are numbers of seeds, steps or objects.
func Size[N int | uint64](usual, full N) N {
	if Run() {
		return full
	}
	return usual
}

// SkipShort skips a test with -short.
func SkipShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("too slow for -short")
	}
}
