package routing

import (
	"net/netip"
	"time"
)

// A call is a request from a container to a port that the label mesh.protocol declares. The proxy accepts it inside the caller's
// network namespace, and connects to the task from there as well. So the kernel treats that connection as the caller's own: it has
// the caller's address, network, encryption and policy.

// CallPort is where the proxy listens on the loopback addresses of a caller. It lies above the ephemeral ports.
const CallPort = 61947

// CallFault says why calls fail.
type CallFault struct {
	// Service is the ID of the called service, or that of the caller if Port is empty.
	Service string
	Port    string // as in the label
	Text    string
}

// Callee is a virtual IP of a service that declares the protocol of some ports.
type Callee struct {
	ID, Name string // of the service
	VIP      netip.Addr
	// Protocols has the declared protocol of each port.
	Protocols map[uint16]string
	Tasks     []CalledTask
	Ejection  Ejection      `json:",omitzero"`
	Affinity  time.Duration `json:",omitempty"`
	// Held is as in Service.
	Held bool `json:",omitempty"`
	Sleep
}

// CalledTask is a task of a Callee. It has no port forwards.
type CalledTask struct {
	Task
	Addr netip.Addr
}

// Ejection says when failing tasks get no requests, as ipvs.Ejection does for connections. The zero value means never.
type Ejection struct {
	After                  int
	Within, First, Longest time.Duration
}

// Caller is a running container of this node whose calls are redirected to the proxy.
type Caller struct {
	Task string
	// Service is an ID, or empty for a container outside of a service. Name is that of the service or the container.
	Service, Name string
	// Namespace is the path of its network namespace.
	Namespace string
	// Calls are the declared ports that it may connect to.
	Calls []netip.AddrPort
}
