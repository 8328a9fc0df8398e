// Package protocol defines the messages between managers and agents, and how changes of networks
// apply (change.go). They are sent as JSON over the mutually authenticated control port (package
// rpc).
//
// An agent opens a session with any manager (POST /v1/session). It receives a stream of Messages:
// first the full state, then changes. It reports task statuses (POST /v1/status) and waits until a
// task is drained before it stops it (POST /v1/drained). In a second stream it sends Acks with the
// network revisions that its kernel holds (POST /v1/acks). It sends one each second, as a
// heartbeat.
//
// Policies travel with the services and endpoints of a network, so a node never has an endpoint without its rules, and one acknowledgement covers
// both. Attachments outlive their stopped container, because the engine restarts it without a manager.
package protocol

import (
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/overlay/floating"
	"github.com/meshd/meshd/overlay/policy"
)

// Paths of the dispatcher on the control port.
const (
	PathSession = "/v1/session"
	PathStatus  = "/v1/status"
	PathAcks    = "/v1/acks"
	PathDrained = "/v1/drained"

	PathAttach   = "/v1/attach" // see attach.go
	PathAttached = "/v1/attached"

	PathVolumes = "/v1/volumes" // see volume.go
)

// SessionRequest opens a session. The certificate of the connection identifies the node.
type SessionRequest struct {
	Description swarm.NodeDescription
	// DataAddr is the address to which other nodes send overlay traffic.
	DataAddr netip.Addr
	NAT      NAT `json:",omitempty"`
	// Unreached says that the node has had no path to another one since it joined.
	Unreached bool `json:",omitempty"`
	// Direct says that the node accepts overlay packets without encapsulation.
	Direct bool `json:",omitempty"`
	// Keys are the node's current WireGuard keys, newest first.
	Keys []EncryptionKey `json:",omitempty"`
	// Stopping says that the host is shutting down and its tasks have to be replaced.
	Stopping bool `json:",omitempty"`
	// Resumed says that the node has had no session since its daemon started, and Moved that it has had none since its address changed.
	Resumed, Moved bool `json:",omitempty"`
	// NodesDigest is the last Message.NodesDigest that the node has applied. A manager that knows it
	// sends only the nodes that changed since.
	NodesDigest string `json:",omitempty"`
}

// Message is one message of a session. Fields that are not set have not changed.
type Message struct {
	// Heartbeat is the heartbeat period. A message with only this field is sent when there was no
	// other for a while, and the agent acknowledges it at once. If the agent receives nothing for
	// three periods, it connects to another manager.
	Heartbeat time.Duration `json:",omitempty"`
	// Stamp comes with such a message. It changes with VolumeReply.Stamps, which the node then fetches with a report.
	Stamp int64 `json:",omitempty"`
	// Managers replaces the list of managers to which the agent may connect.
	Managers []swarm.Peer `json:",omitempty"`
	// Nodes are new or changed. With a full set of tasks, it has all nodes, unless NodesKept is set.
	Nodes []Node `json:",omitempty"`
	// NodesGone are the IDs of nodes that were removed from the cluster.
	NodesGone []string `json:",omitempty"`
	// NodesDigest identifies all nodes after the changes in Nodes and NodesGone. It is the same on all
	// managers.
	NodesDigest string `json:",omitempty"`
	// NodesKept says that the nodes of SessionRequest.NodesDigest remain, although the set of tasks is full.
	NodesKept bool `json:",omitempty"`
	// GossipKeys replaces the keys of the gossip between nodes. The first one encrypts, all of them
	// decrypt.
	GossipKeys [][]byte `json:",omitempty"`
	// Encryption has the settings of WireGuard.
	Encryption *Encryption `json:",omitempty"`
	// Trust describes the certificate that the node should have.
	Trust *Trust `json:",omitempty"`
	// Tasks changes the tasks that are assigned to this node.
	Tasks *Tasks `json:",omitempty"`
	// File is data of a large secret or config of the next Tasks. A message with it has no other field.
	File *FilePart `json:",omitempty"`
	// Networks has changes of networks. With a full set of tasks, it has all networks of the node,
	// each as a snapshot.
	Networks []NetworkChange `json:",omitempty"`
	// NetworksGone are the IDs of networks that this node does not need any more.
	NetworksGone []string `json:",omitempty"`
	// VPN replaces the devices. With a full set of tasks, nil means that there are none. A change comes with a revision of the ingress
	// network, whose acknowledgement covers it.
	VPN *VPN `json:",omitempty"`
	// Tunnels invites the node to connect to managers that have requests for it.
	Tunnels []Tunnel `json:",omitempty"`
}

// DefaultHeartbeat is the heartbeat period of a small cluster. A node assumes it until its manager has sent one.
const DefaultHeartbeat = time.Second

// AckPeriod returns the longest time between two Acks for a heartbeat period. It is longer than that period, so that a node
// usually only responds, and half of the lease.
func AckPeriod(heartbeat time.Duration) time.Duration { return heartbeat * 3 / 2 }

// Tunnel invites a node to open a connection on which a manager sends it requests (package tunnel).
type Tunnel struct {
	// Number is a random secret that the node sends on the new connection.
	Number string
	// Manager is the control address of the manager, host:port.
	Manager string
}

// Trust has the root certificate that a node should trust (PEM), and the public key of the CA that
// should have signed the node's certificate (DER).
type Trust struct {
	Root   []byte
	Issuer []byte
}

// Encryption has the settings of WireGuard that all nodes must share.
type Encryption struct {
	// Epoch is the current epoch, for which every node must have a key.
	Epoch uint64
	// Only nodes of 0.8 read Pairs, which is always set. Without it, they do not encrypt new pairs.
	Pairs bool `json:",omitempty"`
	// Trusted are the subnets within which two nodes need no encryption. All others encrypt all their packets.
	Trusted []netip.Prefix `json:",omitempty"`
}

// EncryptionKey is one of a node's public WireGuard keys.
type EncryptionKey struct {
	Epoch uint64
	Key   []byte
	// Port is the UDP port for packets that are encrypted with this key.
	Port uint16
	// MappedPort is the port that the node's router has given to its packets to a manager, or zero.
	MappedPort uint16 `json:",omitempty"`
}

// Node is a node of the data plane.
type Node struct {
	ID string
	// Hostname is empty if another node had the same hostname first.
	Hostname string
	// DataAddr is unique among the nodes that are up. It is the node's address inside WireGuard if another node has had LocalAddr first.
	DataAddr  netip.Addr
	LocalAddr netip.Addr `json:",omitzero"`
	NAT       NAT        `json:",omitempty"`
	// Unreached is that of the node's SessionRequest.
	Unreached bool `json:",omitempty"`
	// Source is the address that the node connects to managers from, if that is not DataAddr.
	Source netip.Addr `json:",omitzero"`
	// Direct says that the node accepts overlay packets without encapsulation.
	Direct bool `json:",omitempty"`
	// Keys are the node's current WireGuard keys, newest first.
	Keys   []EncryptionKey   `json:",omitempty"`
	Labels map[string]string `json:",omitempty"`
	// Role is the role that the node should have.
	Role swarm.NodeRole `json:",omitempty"`
	// Stopping says that the node is shutting down, or has shut down in an orderly way.
	Stopping bool `json:",omitempty"`
	// Down says that the managers have marked the node as down.
	Down bool `json:",omitempty"`
	// Responds says that the node is down, but its machine still runs its tasks.
	Responds bool `json:",omitempty"`
}

// Tasks changes the set of tasks assigned to a node.
type Tasks struct {
	// Full says that Set has all tasks, and not only changes.
	Full bool `json:",omitempty"`
	// Index is the raft index of the state from which this was built. An agent ignores a full set
	// that is older than what it has, because then the manager lags. Zero means unknown.
	Index  uint64       `json:",omitempty"`
	Set    []Assignment `json:",omitempty"`
	Remove []string     `json:",omitempty"`
	// Later are tasks of a full set that follow in later messages. Until then, the node keeps what
	// it has of them.
	Later []string `json:",omitempty"`
}

// Assignment is a task with everything that a node needs to run it.
type Assignment struct {
	// Like is the ID of an earlier task in the same set from which Complete copies the omitted
	// fields. See Refer.
	Like string `json:",omitempty"`
	// Task includes its spec and the network objects of its attachments.
	Task        swarm.Task
	ServiceName string
	// Local are the task's networks that the node creates itself (Network.Local).
	Local []Network `json:",omitempty"`
	// Beside and HasGateway are as in Attached. For a task, they follow from its Local networks.
	Beside       bool `json:",omitempty"`
	HasGateway   bool `json:"WayOut,omitempty"`
	Service      swarm.Annotations
	Endpoint     *swarm.EndpointSpec `json:",omitempty"`
	RegistryAuth string              `json:",omitempty"`
	Secrets      []swarm.Secret      `json:",omitempty"`
	Configs      []swarm.Config      `json:",omitempty"`
	// Exclusive says that only one task of the slot may write to the task's volumes and directories at a time.
	Exclusive bool `json:",omitempty"`
	// Volumes are the named volumes of a task that should run.
	Volumes []TaskVolume `json:",omitempty"`
	// Watch says where the task may write data that Volumes lacks.
	Watch DataWatch `json:",omitzero"`
	// Inherits is the same for tasks that pass on the files of their containers, except for the first, which has this ID.
	Inherits string `json:",omitempty"`
	// Fenced says that the task must not run without a lease, whatever the labels of its service are now.
	Fenced bool `json:",omitempty"`
	// Early says that the task is prepared while the one that it replaces may still run. A Standby has no addresses, and never starts.
	Early   bool `json:",omitempty"`
	Standby bool `json:",omitempty"`
	// Spared says that a running task whose health check fails is only reported. The leader withdraws that when its turn has come.
	Spared bool `json:",omitempty"`
	// Lingers says that the task moves for a better balance without having asked for it, and so waits for its clients before it stops.
	Lingers bool `json:",omitempty"`
	// LogLimit is the size of the task's log in bytes if neither its spec nor the engine limits that, or zero.
	LogLimit int64 `json:",omitempty"`
	// LimitsSocket says that a read-only mount of the engine's socket gives only the right to read.
	LimitsSocket bool `json:",omitempty"`
	// OldPorts is that of store.Task.
	OldPorts bool `json:",omitempty"`
	// Reload is set until the managers know its result.
	Reload Reload `json:",omitzero"`
	// Claim is the one that the managers have. The node reports its own until the two are equal.
	Claim PrimaryCheck `json:",omitzero"`
}

// PrimaryCheck is the result of checking whether a task is the primary of its service. It is zero before the first check.
type PrimaryCheck struct {
	Passes bool `json:",omitempty"`
	// Failure says why the check fails. It quotes no output. Beside Passes, it says why that is not confirmed any more.
	Failure string `json:",omitempty"`
	// Check is a checksum of the label's value.
	Check uint32 `json:",omitempty"`
}

// EndpointState is the state of an endpoint for load balancing.
type EndpointState string

// An endpoint passes through these states in this order, except that one which drains may serve again.
const (
	// EndpointStarting means that the task has its addresses, but gets no connections yet.
	EndpointStarting EndpointState = "starting"
	// EndpointServing means that the task runs, and is healthy if it has a health check.
	EndpointServing EndpointState = "serving"
	// EndpointDraining means that the task gets no new connections. Existing ones stay open.
	EndpointDraining EndpointState = "draining"
)

// OptionMTU is Docker's name of an option in Network.Options. It limits the packets between nodes,
// in bytes with the headers of the tunnel.
const OptionMTU = "com.docker.network.driver.mtu"

// Network is the state of one network at a revision, which is a raft index.
type Network struct {
	ID       string
	Name     string
	Revision uint64
	VNI      uint32
	Subnets  []Subnet
	// Ingress says that this is the network of the routing mesh. Every task is on it and has its
	// default route there.
	Ingress  bool `json:",omitempty"`
	Internal bool `json:",omitempty"`
	// Encrypted says that nodes encrypt all packets of this network that they send each other.
	Encrypted bool              `json:",omitempty"`
	Options   map[string]string `json:",omitempty"`
	// Attachable and Labels are only shown by the API of workers.
	Attachable bool              `json:",omitempty"`
	Labels     map[string]string `json:",omitempty"`

	// HTTP, Restricted and Floating carry the Settings, and are set only on the ingress network. HTTP has those that are texts, such as
	// labels of the swarm.
	HTTP       map[string]string  `json:",omitempty"`
	Restricted []netip.Prefix     `json:",omitempty"`
	Floating   []floating.Address `json:",omitempty"`

	// Services are sorted by ID, Endpoints by task ID.
	Services  []Service  `json:",omitempty"`
	Endpoints []Endpoint `json:",omitempty"`

	// Local is the spec of a network that each node creates itself with its engine. Managers know
	// no subnets, services or endpoints of it. It is nil for other networks.
	Local *swarm.NetworkSpec `json:",omitempty"`
}

// HasPolicy reports whether anything on the network has a policy.
func (n Network) HasPolicy() bool {
	return len(n.Restricted) > 0 ||
		slices.ContainsFunc(n.Services, func(s Service) bool { return s.Policy.Closed() }) ||
		slices.ContainsFunc(n.Endpoints, func(e Endpoint) bool { return e.Workload != nil && e.Workload.Policy.Closed() })
}

// Subnet is an address range of a network.
type Subnet struct {
	Prefix  netip.Prefix
	Gateway netip.Addr
}

// Service is a service on one network.
type Service struct {
	ID     string
	Name   string
	Labels map[string]string `json:",omitempty"`
	// VIPs is empty in endpoint mode dnsrr.
	VIPs []netip.Addr `json:",omitempty"`
	// Ranges are what its tasks may route or use on this network, besides their own addresses.
	Ranges []netip.Prefix `json:",omitempty"`
	// Aliases are additional names of the service on this network.
	Aliases []string `json:",omitempty"`
	// Ports are the ports that the service publishes on every node. They are set only on the
	// ingress network.
	Ports []swarm.PortConfig `json:",omitempty"`
	// OldPorts is that of store.Service. It is set only on the ingress network.
	OldPorts []policy.Ports `json:",omitempty"`
	// Exposed are the ports on which tasks listen, published or not. They are set only on user
	// networks.
	Exposed []swarm.PortConfig `json:",omitempty"`
	// Created is set only on the ingress network, for services that nodes serve by host name: the
	// oldest has a name that several ask for.
	Created time.Time `json:",omitzero"`
	// KnownSettings says that the manager knows all settings of routes in Labels. So one that the node does not know is from a later
	// release, and not a typing error that has always been ignored.
	KnownSettings bool `json:",omitempty"`
	// Held is set where requests pass the HTTP proxy, while an operation on volumes has stopped tasks that will return.
	Held bool `json:",omitempty"`
	// OwnAuth has the login servers that its routes may find only in its stack. FullName says that the routes of other stacks find it
	// only by that. Both are set only on the ingress network.
	OwnAuth  []string `json:",omitempty"`
	FullName bool     `json:",omitempty"`
	// Wait is set for a service that may sleep. While no task serves, clients wait this long for one.
	Wait time.Duration `json:",omitempty"`
	// Sleeping says that no task gets new connections, even if it still serves.
	Sleeping bool `json:",omitempty"`
	// OnlyPrimary says that only the task with the ID Primary gets connections. That is "" while there is none.
	OnlyPrimary bool   `json:",omitempty"`
	Primary     string `json:",omitempty"`
	// Policy is the effective policy of the service's tasks, with defaults and implied rules.
	Policy policy.Policy `json:",omitzero"`
}

// LeadsTo reports whether the clients of the service may reach one of its tasks.
func (s Service) LeadsTo(task string) bool { return !s.OnlyPrimary || s.Primary == task }

// Endpoint is a task or attachment on one network.
type Endpoint struct {
	TaskID    string
	ServiceID string
	NodeID    string
	Slot      int
	// Name is the container's name, e.g. web.1.<task ID>.
	Name     string
	Hostname string `json:",omitempty"`
	// HostnameClaimed says that Hostname contains values that the node reported. It resolves to
	// this endpoint only if nothing else has the name.
	HostnameClaimed bool `json:",omitempty"`
	// ContainerID is set only for endpoints that serve or drain.
	ContainerID string `json:",omitempty"`
	Addrs       []netip.Addr
	State       EndpointState
	// Finishing keeps the connections of an endpoint that drains on a node without meshd. Others lose them, since nobody stops their tasks.
	Finishing bool `json:",omitempty"`
	// Aliases are additional names of an attachment.
	Aliases []string `json:",omitempty"`
	// Exposed are the TCP ports that the task's image names. They are set only on the ingress network,
	// for services that nodes serve by host name.
	Exposed []uint16 `json:",omitempty"`
	// Egress is the value of label.Egress that applies to the task. It is set only on the ingress network.
	Egress string `json:",omitempty"`
	// Workload is set for hooks and attachments, which have no ServiceID. It has the ID of the task, and no addresses.
	Workload *policy.Workload `json:",omitempty"`
}

// StatusReport has new statuses of tasks that run on the sender.
type StatusReport struct {
	Updates []StatusUpdate
}

// StatusUpdate is the current status of one task.
type StatusUpdate struct {
	TaskID string
	Status swarm.TaskStatus
	// Reason is nil for an ordinary status.
	Reason *reasons.Task `json:",omitempty"`
	// Exposed are the TCP ports that the container's image names, the lowest first, at most MaxExposed. It is set once the task runs.
	Exposed []uint16 `json:",omitempty"`
	// Checked and Volumeless are those of store.Task. They are set once a task that is Spared runs.
	Checked, Volumeless bool `json:",omitempty"`
	// Marks are those of the volumes that the task writes to, unless its assignment has them. They are set once it starts.
	Marks VolumeIDs `json:",omitempty"`
	// Kept has the marks of the kept volumes that the node has found to have data.
	Kept VolumeIDs `json:",omitempty"`
	// Digest is that of the running image, if it is from a registry and the task names only a tag.
	Digest string `json:",omitempty"`
	// Claim replaces the stored one, unless it is zero.
	Claim PrimaryCheck `json:",omitzero"`
}

// Ack has the revision of each network that the sender's kernel holds.
type Ack struct {
	Networks map[string]uint64 `json:",omitempty"`
	// PolicyError says why the sender fails to enforce network policy.
	PolicyError string `json:",omitempty"`
	// ProxyBehind says that the HTTP proxy lacks the newest data of its secrets. Networks does not wait for that, since tasks would.
	ProxyBehind bool `json:",omitempty"`
	// Same says that all else is as in the previous Ack in the stream.
	Same bool `json:",omitempty"`
}

// DrainedRequest asks the manager to answer when all nodes have removed a task from their load
// balancers, or after two seconds.
type DrainedRequest struct {
	TaskID string
	// Starting asks for the opposite: that the nodes on the task's overlay networks know its addresses.
	Starting bool `json:",omitempty"`
}

// DrainedReply has the IDs of nodes that did not acknowledge in time.
type DrainedReply struct {
	Late []string `json:",omitempty"`
}

// OnBridge reports whether the task is on the default bridge of its engine.
func (a Assignment) OnBridge() bool { return OnBridge(a.Task.Spec) }

// OnBridge reports whether tasks with a spec are on the default bridge of their engine.
func OnBridge(spec swarm.TaskSpec) bool {
	return slices.ContainsFunc(spec.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkBridge })
}

// UsesIngress reports whether all nodes publish ports of a service. e may be nil.
func UsesIngress(e *swarm.EndpointSpec) bool {
	return e != nil && slices.ContainsFunc(e.Ports, func(p swarm.PortConfig) bool { return p.PublishMode != swarm.PortConfigPublishModeHost })
}

// HostPorts returns the ports that are published in host mode. The API shows them as ports of
// the task.
func HostPorts(e *swarm.EndpointSpec) []swarm.PortConfig {
	if e == nil {
		return nil
	}
	var out []swarm.PortConfig
	for _, p := range e.Ports {
		if p.PublishMode == swarm.PortConfigPublishModeHost {
			out = append(out, p)
		}
	}
	return out
}
