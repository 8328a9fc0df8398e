// Package long tells tests whether they are part of make test-long, which adds repetitions and slow cases.
package long

import (
	"os"
	"testing"
)

// variable is "short" in the short form of the long run, and has any other value in the full one.
const variable = "MESHD_TEST_LONG"

// Run reports whether this is the long run, in either form.
func Run() bool { return os.Getenv(variable) != "" }

// Only skips a test outside of the long run.
func Only(t testing.TB) {
	t.Helper()
	if !Run() {
		t.Skip("make test-long runs this test, and so does MESHD_TEST_LONG=1")
	}
}
