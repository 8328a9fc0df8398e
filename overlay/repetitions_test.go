package overlay

import (
	"slices"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

// repetitions are left to the long run. Each repeats the checks of a sibling in a setup that other tests cover.
var repetitions = []string{
	"TestContainersReachEachOther/clsact",
	"TestDirectRouting/clsact",
	"TestEncryptedNetworks/over_IPv4,_clsact",
	"TestSwitchDirectRouting/IPv6",
}

// skipSlow skips a test with a lab if it is a repetition, and each one with -short.
func skipSlow(t *testing.T) {
	t.Helper()
	long.SkipShort(t)
	if slices.Contains(repetitions, t.Name()) {
		long.Only(t)
	}
}
