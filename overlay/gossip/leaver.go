package gossip

import (
	"time"
)

// leaver tracks a node's announcement that it is leaving. Any member can forge such an announcement, and with the highest
// incarnation number the node could never refute it. It therefore counts only if the node's port is also closed, as it is after
// Leave.
type leaver struct {
	// announced is set if the node's last known metadata is leavingMeta.
	announced bool
	// closed is set if the node's port refused a check and has accepted no connection since.
	closed bool
	// checking is set while a check is running.
	checking bool
	// due is the time of the next check. Contradictory announcements do not change it.
	due time.Time
}

// left reports whether the node has shut down. It stays true until the node returns.
func (l leaver) left() bool { return l.announced && l.closed }

// observe records whether the metadata of a live member announces that it is leaving.
func (l leaver) observe(leaves bool) leaver {
	l.announced, l.closed = leaves, leaves && l.closed
	return l
}

// record applies the result of a port check. reached is set if the port has ever accepted a connection from this node. Otherwise a
// refusal may come from a firewall.
func (l leaver) record(p portState, reached bool, now time.Time) leaver {
	switch {
	case p == portOpen:
		l.closed = false
	case p == portClosed && reached:
		l.closed = l.announced
	}
	l.checking, l.due = false, now.Add(recheckClosed)
	if l.closed {
		l.due = now.Add(recheckSilent)
	}
	return l
}
