package policy

import "net/netip"

// Filter enforces a State in the kernel, also after its process has ended. It changes nothing before the first Set. Its methods are not
// called concurrently.
//
// It answers a refused connection with a reset or an ICMP error. If an end on an overlay network is unknown, it drops the packet
// instead: the state may be about to arrive, and the client tries again.
type Filter interface {
	// Set replaces the state and all grants, and repairs what others have changed. Meanwhile, a connection on which the old and the
	// new state agree gets that verdict. Tracked connections stay.
	Set(State, []Grant) error
	// Grant adds grants. A DNS response waits for it.
	Grant([]Grant) error
	// Connections returns the tracked connections, which include all of those with a closed side.
	Connections() ([]Connection, error)
	// Track adds connections that were opened before they had a policy.
	Track([]Connection) error
	// End refuses further packets of connections, from both ends.
	End([]Connection) error
	// Events returns and forgets what has happened since the last call, and the number of events for which there was no room.
	Events() (events []Event, lost uint64, err error)
}

// Grant lets a workload reach an address that it got for the DNS name of a rule. It does not open a restricted range.
type Grant struct {
	// Workload is an ID.
	Workload string
	Addr     netip.Addr
	Ports    Ports
}

// Event counts new connections that were refused, or that have an end in audit mode. Their source port is zero.
type Event struct {
	Connection
	Refused bool
	Count   uint64
}
