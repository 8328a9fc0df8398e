package policy

import "net/netip"

// State is all that a node needs to decide about the connections of its containers. The zero value allows everything.
type State struct {
	// IngressVNI and Gateways belong to the ingress network. Processes of nodes call containers from a gateway or from one of Nodes.
	IngressVNI uint32
	Gateways   []netip.Addr
	// Nodes are the other addresses of this node, and those of the other nodes.
	Nodes []netip.Addr
	// VisitorPorts are the ports of nodes that are meant for visitors; see Rule.PortsAt. A state that an earlier version saved has none.
	VisitorPorts []Ports `json:",omitempty"`
	// VisitorPortsAt has those that are published only on some addresses.
	VisitorPortsAt map[netip.Addr][]Ports `json:",omitempty"`
	// Restricted are ranges that a workload reaches only if it has a rule for a range within them.
	Restricted []netip.Prefix
	// Workloads are those on the node's networks, sorted by ID. They are never modified, so an equal pointer means no change.
	Workloads []*Workload
	// Routes give addresses without a workload to that of a router.
	Routes []Route
}

// Route is a range behind a router on an overlay network. The narrowest one applies.
type Route struct {
	VNI    uint32
	Prefix netip.Prefix
	// Via is the router's own address. If it is unset, the range has no router.
	Via netip.Addr
}

// Router returns the address of the router for an address, or the zero value.
func (s State) Router(vni uint32, addr netip.Addr) netip.Addr {
	var found Route
	for _, r := range s.Routes {
		if r.VNI == vni && r.Prefix.Contains(addr) && r.Prefix.Bits() > found.Prefix.Bits() {
			found = r
		}
	}
	return found.Via
}

// Workload is a group of containers with one identity and one policy: the tasks of a service, its hook, or a container started by hand.
type Workload struct {
	// ID is unique in the cluster, and is not used again.
	ID string
	// Kind is Service, Container or Device.
	Kind        Kind
	Name, Stack string
	Policy      Policy
	// Addresses are those of its containers, and its virtual IPs. On the ingress network, it has only local ones.
	Addresses []Address
}

// Address is an address of a workload on one network.
type Address struct {
	VNI  uint32
	Addr netip.Addr
	// Task is the ID of the task that has the address. It is empty for a virtual IP.
	Task string
	// Local says that the task is on this node.
	Local bool
}

// Connection is a connection as a container of this node sees it. One between two such containers is there twice.
type Connection struct {
	VNI      uint32
	Protocol Protocol
	// Source has opened the connection. For an ICMP echo, its port is the identifier.
	Source, Destination netip.AddrPort
	// Inbound says that the container is the destination.
	Inbound bool
}
