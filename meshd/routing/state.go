// Package routing defines the messages between meshd and the node's HTTP proxy, which is a separate process.
//
// meshd sends the proxy its whole configuration as a [State], and reads back a [Status]. Both programs import this package, so it must not
// depend on any module outside the standard library.
//
// The proxy itself is in meshd/features/web/proxy. It uses Go's HTTP servers, and takes only the library certmagic from Caddy. Caddy's own
// server needs far more resources, and reloads whenever a route changes.
package routing

import (
	"net/netip"
	"time"
)

// State is the complete configuration of a node's proxy. Each State replaces the previous one.
type State struct {
	// HTTP and HTTPS are the addresses to listen on, such as ":80" and ":443".
	HTTP, HTTPS []string
	Services    []Service // sorted by ID
	// Callees and Callers are the two ends of calls between services.
	Callees []Callee `json:",omitempty"`
	Callers []Caller `json:",omitempty"`
	// Secrets holds the secrets that service labels refer to, by name: certificates with their keys, DNS credentials and htpasswd
	// lines.
	Secrets map[string][]byte
	ACME    ACME
	// Proxies are the networks of trusted load balancers and proxies in front of the nodes, which may report a client's address.
	Proxies []netip.Prefix
	// Published names the services that publish TCP ports of HTTP and HTTPS on this node. They get the connections, not the proxy.
	Published map[uint16]string `json:",omitempty"`
	// Moved are the floating addresses that this node has handed over. The proxy closes their connections between two requests.
	Moved []netip.Addr `json:",omitempty"`
	// Devices is the range of devices, if they enter at this node.
	Devices netip.Prefix `json:",omitzero"`
	// ClosedByDefault keeps public clients from private names, and public names from plain HTTP, unless a route says otherwise.
	ClosedByDefault bool `json:",omitempty"`
	// AccessLog is the path of the access log, or empty for none.
	AccessLog string
}

// Needed reports whether there is anything to serve.
func (s State) Needed() bool { return len(s.Services)+len(s.Callees) > 0 }

// Special values of ACME.Directory.
const (
	Internal = "internal" // the swarm's own CA, which clients must be configured to trust
	Off      = "off"
)

// ACME is the certificate authority from which certificates are ordered. The zero value means Let's Encrypt.
type ACME struct {
	Directory string // URL, Internal or Off
	Email     string // for the account, may be empty
	Roots     []byte // PEM roots to verify the ACME server with, or empty for the system roots
	Binding   string // name of the secret for external account binding, or empty for none
}

// Service is a service with labels for HTTP.
type Service struct {
	ID, Name string
	Labels   map[string]string // those that begin with mesh.http
	Created  time.Time
	Tasks    []Task
	Stack    string `json:",omitempty"`
	// OwnAuth has the login servers that its routes may find only in its stack. FullName says that those of other stacks find it only by that.
	OwnAuth  []string `json:",omitempty"`
	FullName bool     `json:",omitempty"`
	// KnownSettings says that the manager knows all settings in Labels.
	KnownSettings bool `json:",omitempty"`
	// Held is set while tasks are stopped for an operation on their volumes. Requests then wait longer for one.
	Held bool `json:",omitempty"`
	// NoPrimary says that the service leads only to its primary, and has none. Requests do not wait then.
	NoPrimary bool `json:",omitempty"`
	Sleep
	// Addresses holds the addresses of this node that each value of a label mesh.http.publish selects.
	Addresses map[string][]netip.Addr `json:",omitempty"`
	// Devices are those that may use its routes through their tunnel.
	Devices []netip.Addr `json:",omitempty"`
}

// Task is a running task of a service.
type Task struct {
	ID, Name string
	Draining bool   // gets no new requests; those in flight may finish
	Local    bool   // whether it is on this node
	Weight   uint16 // the share of requests it gets, compared with the service's other tasks
	// Distant tasks get requests only while no other task works; see the label mesh.lb.locality.
	Distant bool `json:",omitempty"`
	// Port is the default port for routes that specify none, or zero if the task has none.
	Port uint16
	// Forwards maps each port of the task to the local address that forwards to it.
	Forwards map[uint16]netip.AddrPort `json:"Doors"`
}
