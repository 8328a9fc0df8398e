package gossip

import "time"

// Pauses of the loop.
const (
	// updatePause is the pause after an update, and changePause the pause if Down changed. Members can trigger updates at any rate,
	// and each change recomputes the load balancer and DNS state.
	updatePause, changePause = 10 * time.Millisecond, 200 * time.Millisecond
	// recheckResponsive is the check interval for a machine that responds although its daemon does not.
	recheckResponsive = 500 * time.Millisecond
	// recheckSilent is the check interval for a machine that does not respond. It may be unreachable for gossip only.
	recheckSilent = 5 * time.Second
	// recheckClosed is the check interval, after backoff, for a machine whose port has never accepted a connection from this node.
	recheckClosed = 15 * time.Second
	// leaveTimeout limits how long Leave waits for the announcement to be broadcast.
	leaveTimeout = time.Second
	// joinTime is how long after its start a node waits to hear of another, before it doubts it.
	joinTime = 2 * time.Second
	// reopenPause is the pause after the port could not be opened.
	reopenPause = 5 * time.Second
)

// Limits of log messages about nodes. The burst allows for a cluster of 2,000 nodes that restarts.
const eventsPerSecond, eventsBurst = 1, 4096

const (
	// maxChecks limits the number of machines that are checked at the same time.
	maxChecks = 64
	// checksPerSecond and checksBurst limit the rate of checks, since a member can report all others as dead
	// again and again. The burst allows for a cluster of 2,000 nodes that restarts.
	checksPerSecond, checksBurst = 100, 4096
)

// Failure detection timing. On average, a dead machine misses a probe after half a watchInterval. Its watcher notices one interval
// later, and all nodes then check it for checkTime. That totals about a second, plus 200 ms per gossip hop in a large cluster. The
// kernel responds to probes, so a busy machine responds as quickly as an idle one.
const (
	watchInterval = 500 * time.Millisecond
	// answerTime is the minimum time that a machine is given to respond to a probe.
	answerTime = 250 * time.Millisecond
	// watchers is how many nodes watch each one, and maxWatched how many one node watches at most.
	watchers, maxWatched = 2, 8
	// checkTime is the timeout of a check, within which a machine must respond to one of checkTries connection attempts. Separate
	// attempts are needed because a lost SYN is retransmitted only after a second (RFC 6298).
	checkTime, checkTries = 350 * time.Millisecond, 3
	// blockedChecks is the number of consecutive checks with only a UDP reply after which a node's TCP port is considered blocked.
	blockedChecks = 3
	// blockedAfter is how long a machine may stay silent while memberlist considers it alive, before its port is considered
	// blocked. By then memberlist would certainly have detected a real failure.
	blockedAfter = 2 * time.Minute
)

// Timers of memberlist, which monitors daemons. They can be slow, since spread sends updates immediately.
const (
	probeInterval = 5 * time.Second
	probeTimeout  = 200 * time.Millisecond
	// gossipInterval equals probeInterval. Memberlist starts both tickers together, so an idle node wakes up once for both.
	gossipInterval = probeInterval
	// spreadPause is the time between rounds of pings that carry membership updates.
	spreadPause = 200 * time.Millisecond
	// gossipNodes is the fanout: how many nodes receive an update per round.
	gossipNodes = 8
	// suspicion is memberlist's SuspicionMult, which scales how many probe intervals a suspect has before it is declared dead.
	suspicion = 1
	// slowdown is the maximum factor by which Lifeguard stretches the probe interval of a node that detects its own slowness.
	slowdown = 4
	// streamTimeout limits a full state exchange (push/pull).
	streamTimeout = time.Second
	// connectTimeout limits a single connection attempt.
	connectTimeout = 300 * time.Millisecond
	// syncInterval is how often the full state is exchanged with one node, to repair lost updates. Memberlist extends it for more
	// than 32 nodes.
	syncInterval = 15 * time.Second
	// reclaim is how long a node must be dead before it may return with another address.
	reclaim = time.Second
)
