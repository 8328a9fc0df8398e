// Package demand defines how the leader asks the nodes about the use of services that sleep or scale. [Ask] sends a [Query] to the nodes,
// and [Total] adds up their reports. In the other direction, a node sends a [Wake] to have a sleeping service started.
//
// Nodes measure use where a connection starts or enters, which is at virtual IPs, published ports and the HTTP proxy. The same places can
// wake a service. Health checks and metrics scrapers connect directly to a task, so they never count.
//
// Nodes report only when the leader asks. So the leader can tell an unresponsive node from an idle one, and a sleeping cluster sends no
// messages about use.
package demand

import (
	"net/netip"
	"time"
)

const (
	// WakePath is where any manager takes a Wake from a node.
	WakePath = "/v1/wake"
	// NodePath is where nodes answer a POST of a Query with a Report.
	NodePath = "/mesh/net/demand"
)

// Wake asks for a service to run. It changes nothing if the service is awake.
type Wake struct {
	Service string // ID
	// Cause is shown to users, such as "a connection from 192.0.2.7".
	Cause string
}

// Query asks a node about services.
type Query struct {
	Services []string // IDs
	// Sleeping has the node first wait until it holds all new connections and requests of those services that it knows.
	Sleeping bool `json:",omitempty"`
	// Revision is the commit that began this sleep. A node that lags may still hold connections for an earlier one, and then let them pass.
	Revision uint64 `json:",omitempty"`
	// Review asks whether the node's tasks of unused services are fit to sleep.
	Review bool `json:",omitempty"`
	// OnlyLoad lets the node leave out the services for which it has neither load nor a task, which are most in a large cluster.
	OnlyLoad bool `json:",omitempty"`
}

// Report has the use of services on one node, by ID. It leaves out those that the node does not know.
type Report map[string]Use

// Use is the use of a service, on one node or on all.
type Use struct {
	// Idle is the time since the last use, or since the node began to measure. It is zero while anything is open or held.
	Idle time.Duration `json:",omitempty"`
	// Requests and Connections are the numbers in progress, with the held ones. CPU is the number of processors that the tasks keep busy.
	// Requests and CPU are averages over the last seconds. A request through the proxy also counts as a connection.
	Requests, Connections, CPU float64 `json:",omitempty"`
	// Partial says that a source has failed, so that there may be more use.
	Partial bool `json:",omitempty"`
	// Client has made the last use, if that was a connection. Proxied says that it was a request.
	Client  netip.Addr `json:",omitzero"`
	Proxied bool       `json:",omitempty"`
	// Busy has the IDs of the tasks with requests or connections, if the service scales.
	Busy []string `json:",omitempty"`
	// Deaf says that a task listens on no TCP port.
	Deaf bool `json:",omitempty"`
}
