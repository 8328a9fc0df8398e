package dataplane

import (
	"slices"
	"testing"

	"github.com/meshd/meshd/test/support/long"
)

// repetitions are left to the long run. Each repeats the checks of a sibling in a setup that other tests cover.
var repetitions = []string{
	"TestEncryptedIngressShowsNothing/clsact",
	"TestInternalNetworkWithPublishedPorts/clsact,_packets",
	"TestKernelAnswersRepeatedQueries/clsact,_packets",
	"TestMachinesOfDifferentMTU/client_9000,_entry_1500,_task's_node_9000",
	"TestOtherNodesReachOnlyPublishedPorts/clsact",
	"TestPublishedPortShowsTheClient/clsact,_packets",
	"TestPublishedPortWithoutTunnel/clsact",
	"TestSocketsConnectDirectlyToBackends/socket",
}

// skipSlow skips a test with a lab if it is a repetition, and each one with -short.
func skipSlow(t *testing.T) {
	t.Helper()
	long.SkipShort(t)
	if slices.Contains(repetitions, t.Name()) {
		long.Only(t)
	}
}
