// Package slowness extends time limits on slow machines, such as virtual machines with an
// emulated CPU.
package slowness

import (
	"os"
	"strconv"
	"time"
)

// Variable is the environment variable with the factor, an integer. test/programs/vm sets it. Without it,
// time limits are not changed.
const Variable = "MESHD_TEST_SLOWNESS"

// Stretch returns a time limit or polling interval for this machine.
func Stretch(usual time.Duration) time.Duration {
	factor, err := strconv.Atoi(os.Getenv(Variable))
	if err != nil || factor < 1 {
		return usual
	}
	return usual * time.Duration(factor)
}
