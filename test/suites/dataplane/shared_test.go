package dataplane

import "testing"

// The verifier takes longer to start a lab than these tests run. They get new containers on the same nodes.
func TestOnSharedNodes(t *testing.T) {
	t.Parallel()
	each(t, func(_ *testing.T, l *lab) {
		l.shareShortTests()
		l.share("chosen addresses", testPublishedOnChosenAddresses) // it adds a link between the first node and the client
	})
}

func (l *lab) shareShortTests() {
	l.share("hairpin", testVIPHairpin)
	l.share("algorithms", testAlgorithms)
	l.share("closed ports", testClosedPortsAreRefusedByTheTask)
	l.share("from the node itself", testPublishedPortFromTheNodeItself)
	l.share("from containers", testPublishedPortFromContainers)
	l.share("same client port", testSameClientPortThroughBothNodes)
	l.share("large first datagrams", testLargeFirstDatagrams)
	l.share("local tasks only", testPublishedForLocalTasksOnly)
	l.share("from plain containers", testPublishedPortFromPlainContainers) // it adds devices to the first node
}

// share runs a subtest, and then takes its containers and settings out of the lab's state.
func (l *lab) share(name string, test func(*testing.T, *lab)) {
	l.owner.Run(name, func(t *testing.T) {
		l.t = t
		test(t, l)
	})
	l.retired += len(l.tasks)
	l.t, l.tasks, l.out, l.spread, l.change, l.limited = l.owner, nil, map[*task]bool{}, nil, nil, false
}
