package report

import "net/netip"

// Check is the result of comparing the desired state with the actual state of one node.
type Check struct {
	// Node is the node's ID. Hostname is empty if the managers do not know it.
	Node, Hostname string
	// DataPath is the driver that carries packets, and the reason for choosing it.
	DataPath string
	// Networks and Tasks count the objects that the managers sent to the node.
	Networks, Tasks int
	Differences     []Difference
	// Ejected lists tasks that get no new connections from this node for a while because they failed. They are not
	// differences.
	Ejected []Ejected
	// Error is the reason why the node sent no report. All other fields are empty then.
	Error string `json:",omitempty"`
}

// Checks contains the reports of all nodes that answered.
type Checks struct {
	Reports []Check
	// Partial is true if the node that received the request is a worker, which only checks itself.
	Partial bool
}

// Ejected is a task that gets no new connections because it failed.
type Ejected struct {
	Service, Network string
	// Task is empty if the managers have removed it.
	Task    string
	Addr    netip.Addr
	Why     string
	Seconds int // until it gets connections again
}

// Difference is one deviation from the desired state.
type Difference struct {
	// Part is overlay, balancer, resolver, node (changes that the node has not applied yet), or manager (changes that other
	// nodes have not acknowledged to this manager).
	Part, Kind, What string
	// Want and Have describe the desired and the actual state for users.
	Want, Have string
}

// Flow is a connection that this node forwards to a backend.
type Flow struct {
	// Service is empty if the service was removed in the meantime.
	Service  string
	Network  string
	Protocol string
	Client   netip.AddrPort
	// To is the address that the client connected to. Backend is the address of the task.
	To, Backend netip.AddrPort
	// Task and Node belong to the backend. They are empty if the managers do not know them.
	Task, Node string
	// Origin is where the client runs: container, node (a process of this node), device or outside.
	Origin string
	// Device is the name of the client if its Origin is device.
	Device string `json:",omitempty"`
	// State is open, idle or closing.
	State       string
	IdleSeconds int
}

// Trace is the path of a packet from a container of this node, as far as this node's kernel determines it. No packet is sent.
type Trace struct {
	From, To string
	Steps    []Step
	// Reaches reports whether at least one path reaches the destination, or a step that is Unseen.
	Reaches bool
}

// Step is one decision on the path.
type Step struct {
	// Hop is the kind of step: container, name, network, policy, vip, port, endpoint, tunnel, direct, encryption, mtu, response, egress or firewall.
	Hop string
	// Says describes the decision.
	Says string
	// OK is false if the path ends here. Advice then says what to do.
	OK     bool
	Advice string
	// Unseen is true if the trace cannot judge this step. OK is then true as well.
	Unseen bool `json:",omitempty"`
}

// NetPath is the path prefix of reports about a node's data plane. A node serves them on its socket and, for managers,
// through its tunnel.
const NetPath = "/mesh/net/"
