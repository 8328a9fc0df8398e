package elect

import "time"

// ticks is the only time that a machine knows. A process that does not run has no ticks, so it never mistakes its own stall for the
// silence of others.
type ticks int64

const (
	// interval is the least time between two ticks.
	interval = 100 * time.Millisecond
	second   = ticks(time.Second / interval)
	// never is the time of what has not happened.
	never ticks = -1 << 40
)

// Periods at rest. A node that is in doubt probes and sends at every tick.
const (
	probeEvery, holderEvery, standbyEvery ticks = 2, 2, 4
	witnessEvery                                = second
	// searchEvery is how often a holder asks the link for rivals. That is a broadcast, which wakes every machine.
	searchEvery = 5 * second
	// remindEvery is how often a holder tells the nodes that are not candidates.
	remindEvery = 5 * second
)

// Ages of a peer's last note.
const (
	// recent is the age up to which a peer takes part in a takeover. A node that has died with the holder is past it by then.
	recent ticks = 3
	// fresh is the age up to which a peer counts as present.
	fresh = second
)

// Numbers of probes in a row without a response.
const (
	doubtAfter ticks = 2
	// vacantAfter is enough if the holder says that it has given the address up.
	vacantAfter ticks = 3
	// witnessAfter is less than deadAfter, so that a node knows of its own fault before it would take over.
	witnessAfter ticks = 4
	deadAfter    ticks = 6
)

const (
	// turn is how long a node waits for each better successor.
	turn ticks = 3
	// settle is how long a condition must last before a working holder loses the address for it.
	settle = 2 * second
	// startTime is how long a holder's daemon may take to get ready, and to find its peers.
	startTime = 30 * second
	// daemonTime is how long the holder of an address with a hook may be without its daemon.
	daemonTime = 60 * second
	// predecessorTime is how long a silent holder's kernel may keep the address without a daemon; see announce.Lease.
	predecessorTime = 90 * second
	// managerTime is how long Config.Connected may be out of date.
	managerTime = 15 * second
	// firstRetry and lastRetry bound the pause after Take has failed.
	firstRetry, lastRetry = 5 * second, 60 * second

	prepareTimeout, reachTimeout = 5 * time.Second, time.Second
)
