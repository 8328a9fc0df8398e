package rpc

import (
	"time"

	"github.com/meshd/meshd/certs"
)

// A dead host is detected by TCP, since a kernel acknowledges packets however busy its processes are. HTTP/2 pings detect
// the rest: a process that hangs, or a dead host behind a proxy.

// hostTimeout is how long a manager's host may acknowledge nothing.
const hostTimeout = 5 * time.Second

// pings configures HTTP/2 pings: one is sent after a time without any frame, and must be answered within a timeout.
type pings struct{ after, timeout time.Duration }

// pingsFor returns the pings for the connections of callers with a role, on both sides.
//
// Workers get long timeouts, because an overloaded manager answers thousands of pings late. If the workers reconnected then,
// their handshakes would keep it overloaded. Sessions have their own timeouts, which grow with the cluster.
func pingsFor(role certs.Role) pings {
	if role == certs.RoleWorker {
		return pings{after: 15 * time.Second, timeout: 30 * time.Second}
	}
	return pings{after: 3 * time.Second, timeout: 2 * time.Second}
}
