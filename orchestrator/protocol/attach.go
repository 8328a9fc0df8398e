package protocol

import (
	"net/netip"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// An attachment is a container that is on networks of the cluster but belongs to no service, such
// as one of docker run --network. Before the engine creates it, its node requests addresses (POST
// /v1/attach). The node regularly reports all its attachments (POST /v1/attached), and the managers
// update theirs to match. So nothing has to be undone if a step fails.

// AttachRequest requests addresses for a container on the sender.
type AttachRequest struct {
	// TaskID is the ID of the container's attachment, or empty if it has none yet.
	TaskID string `json:",omitempty"`
	// ContainerID is empty until the engine has created the container. So is Name, if the engine chooses it.
	ContainerID string `json:",omitempty"`
	Name        string `json:",omitempty"`
	Networks    []AttachTo
	// Beside is as in Attached. The container needs it before its node can report it.
	Beside bool `json:",omitempty"`
	// Labels are the container's labels about network policy. Only those of the first request count.
	Labels map[string]string `json:",omitempty"`
}

// AttachTo is a network to which a container is to be attached.
type AttachTo struct {
	// Target is the network's name, its ID or a prefix of its ID.
	Target string
	// Addrs are the requested addresses, at most one per family.
	Addrs   []netip.Addr `json:",omitempty"`
	Aliases []string     `json:",omitempty"`
}

// AttachReply has a container's addresses on the mesh network, which it needs for its default
// route, and on the requested networks in their order. Networks that the node creates itself are in
// Local instead. If all requested networks are such, there are no addresses.
type AttachReply struct {
	TaskID   string
	Networks []AttachedTo
	Local    []LocalTo `json:",omitempty"`
}

// LocalTo is a network that the node creates itself, and the Target by which it was requested.
type LocalTo struct {
	Target  string
	Network Network
}

// AttachedTo has the addresses of a container on a network.
type AttachedTo struct {
	ID      string
	Name    string
	Addrs   []netip.Prefix
	Aliases []string `json:",omitempty"`
}

// AttachedReport lists the attachments on the sender.
type AttachedReport struct {
	Containers []Attached
	// Partial says that more containers are being attached, so managers must not remove attachments
	// that are not in the report.
	Partial bool `json:",omitempty"`
}

// Attached is an attachment.
type Attached struct {
	// TaskID is the ID of the attachment. The container has it in the options of its endpoints.
	TaskID      string
	ContainerID string
	Name        string
	// Running says that the container runs. While it is stopped, it keeps its addresses.
	Running  bool
	Networks []AttachedTo
	// Beside says that the engine's DNS server resolves all names that are not the cluster's. That is
	// so if the container is also on networks of the engine, or has name servers of its own.
	Beside bool `json:",omitempty"`
	// HasGateway says that one of these networks has a gateway for the container.
	HasGateway bool `json:"WayOut,omitempty"`
	// Ports are the ports that the container publishes on its node.
	Ports []swarm.PortConfig `json:",omitempty"`
	// Labels are as in AttachRequest. They count only if the managers have forgotten the attachment.
	Labels map[string]string `json:",omitempty"`
}

// AttachedReply lists the networks that containers have to leave.
type AttachedReply struct {
	Refused []Refused `json:",omitempty"`
	// Again asks for another report soon, because some networks are not decided yet.
	Again bool `json:",omitempty"`
}

// Refused is a container that has to leave a network, because its address is in use by another one
// or the network was removed.
type Refused struct {
	TaskID  string
	Network string
	Reason  string
}

// SecondName returns the name that an engine uses for a network of the cluster if it has another
// network with the same name.
func SecondName(name, id string) string { return name + "." + id }

// ClusterName returns the cluster's name of a network from the name that an engine uses for it.
func ClusterName(engine, id string) string { return strings.TrimSuffix(engine, "."+id) }
