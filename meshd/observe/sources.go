package observe

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/dns"
	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/ipvs/ebpf"
	"github.com/meshd/meshd/meshd/observe/connections"
	"github.com/meshd/meshd/meshd/observe/responses"
	"github.com/meshd/meshd/meshd/observe/usage/recorder"
	"github.com/meshd/meshd/meshd/plan"
	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/meshd/routing/measure"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/dispatcher"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/stats"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/overlay"
)

// Sources are the parts of a node that an Observer reads. All are required.
type Sources struct {
	Dataplane  Dataplane
	Kernel     Kernel
	Overlay    Overlay
	Reconciler Reconciler
	Balancer   Balancer
	Resolver   Resolver
	Policy     Policy
	Proxy      Proxy
	Tasks      Tasks
	// Record has the connections that network policy has refused or audited.
	Record *connections.Recorder
	// Responses has the HTTP responses that the load balancer has seen.
	Responses *responses.Counter
	// Peers returns the paths to other nodes.
	Peers func() []report.Peer
	// Member returns the node's own state in the swarm.
	Member func() Member
}

// Dataplane is the part of dataplane.Dataplane that an Observer needs.
type Dataplane interface {
	// Snapshot returns the newest view from the managers, and how much of it the node has applied.
	Snapshot() View
	// Overlap returns an error that names a route of the node that overlaps the network.
	Overlap(protocol.Network) error
	// Inside reports whether an address belongs to this machine, to a node of the cluster, or to a container on this node.
	Inside(netip.Addr) bool
}

// Kernel reads the kernel's tables.
type Kernel interface {
	// DataPath returns the driver that carries packets, and the reason for choosing it.
	DataPath() string
	// MapFills returns how full the kernel maps are that grow with the swarm.
	MapFills() ([]MapFill, error)
	// ConnectionTables returns how full the connection tables are, by part.
	ConnectionTables() (map[string]conntable.Status, error)
	// Limits returns the other limits that have taken effect, except for those of the HTTP proxy.
	Limits() []overlimit.Status
	// UserChains returns the DOCKER-USER chains that concern published ports.
	UserChains() (report.UserChains, error)
	// Sockets returns the listening sockets of the node's processes.
	Sockets() ([]Socket, error)
}

// Proxy is the node's HTTP proxy.
type Proxy interface {
	// Metrics returns its metrics as text, or an error that matches os.ErrNotExist if no proxy runs.
	Metrics(context.Context) ([]byte, error)
	// Requests returns the requests that it has seen in the last minute.
	Requests(context.Context) ([]measure.Sample, error)
	// Redirects reports whether a task's connections to a destination go to the proxy.
	Redirects(task string, to netip.AddrPort) bool
}

// Tasks is the engine with the node's tasks.
type Tasks interface {
	// EngineDirs returns the directories with the engine's data and images.
	EngineDirs() []string
	// Usage returns the CPU time and memory of the tasks.
	Usage() []recorder.Counters
}

// MapFill is the number of entries in a kernel map, and its capacity.
type MapFill struct {
	Part, Map         string
	Entries, Capacity int
}

// Overlay is the part of overlay.Overlay that an Observer needs.
type Overlay interface {
	// Drops returns the number of dropped packets by reason. Repairs returns the number of repaired objects by kind.
	Drops() (map[string]uint64, error)
	Repairs() map[string]uint64
	// Transports returns the number of peers by transport.
	Transports() map[overlay.Transport]int
	// EncryptedPeers returns the WireGuard status of the nodes that get encrypted packets.
	EncryptedPeers() []overlay.EncryptedPeer
	// Differences returns how the kernel differs from a state.
	Differences(overlay.State) ([]overlay.Difference, error)
	// Paths reads the kernel's state, and returns a function that finds where packets to an address on a network go.
	Paths() (func(vni uint32, to netip.Addr) overlay.Path, error)
	// TunnelLimit returns the size in bytes of the largest packet that reaches other nodes, or zero if there is no limit.
	TunnelLimit() int
	// Attachments returns the interfaces of containers.
	Attachments() []overlay.Attachment
}

// Reconciler is the part of ipvs.Reconciler that an Observer needs.
type Reconciler interface {
	Repairs() map[string]uint64
	Differences(ipvs.State) ([]ipvs.Difference, error)
	// Ejected returns the backends that get no new connections for a while because they failed. Ejections returns how
	// often that happened.
	Ejected() []ipvs.Ejected
	Ejections() map[ipvs.EjectionCount]uint64
}

// Balancer is the part of a load balancer that an Observer needs.
type Balancer interface {
	Stats() (ebpf.Stats, error)
	FlowsFunc(func(ebpf.Flow) bool) ([]ebpf.Flow, error)
	Uses() ([]ebpf.Use, error)
	// Held returns the state that its kernel maps hold.
	Held() (ipvs.State, error)
}

// Resolver is the part of dns.Server that an Observer needs.
type Resolver interface {
	Stats() dns.Stats
	Lookup(from netip.Addr, name string) dns.Answer
	Differences(dns.State) []dns.Difference
	// Probe returns the listening addresses that do not answer queries.
	Probe(ctx context.Context, timeout time.Duration) map[netip.AddrPort]error
}

// View is the state that the managers sent to a node, and how much of it the node has applied.
type View struct {
	// Self is this node's ID, or empty outside of a swarm. Received reports whether a manager has sent a view.
	Self     string
	Received bool

	Nodes    []protocol.Node
	Networks []protocol.Network
	Settings protocol.Settings
	// Tasks contains the tasks assigned to this node that have not ended.
	Tasks   []protocol.Assignment
	Devices []protocol.Device
	// Held contains the revision of each network that the kernel holds, by network ID.
	Held map[string]uint64
	// Behind contains, by network ID, the time since when the kernel has held an older revision than the newest.
	Behind map[string]time.Time
	// Desired is the desired state of each part that follows from the view.
	Desired plan.Output
}

// Member is a node's state in the swarm. It is zero for a node outside of a swarm.
type Member struct {
	// CertificateExpires is zero if the node has no certificate.
	CertificateExpires time.Time
	Tasks              map[swarm.TaskState]int
	// Raft is nil on workers.
	Raft *consensus.Stats
	// Watched contains the nodes that have their session with this manager, and Lags the changes that they have not
	// acknowledged.
	Watched []string
	Lags    []dispatcher.Lag
	// Cluster and Problems are only set on the leader, so that a sum over all managers counts nothing twice.
	Cluster  *stats.Stats
	Problems report.Problems
	// Store is also only set on the leader. Features read their metrics from it.
	Store *store.Store
}

// network returns the network with a VXLAN network identifier.
func (v View) network(vni uint32) (protocol.Network, bool) {
	for _, n := range v.Networks {
		if n.VNI == vni {
			return n, true
		}
	}
	return protocol.Network{}, false
}

// networkName returns a network's name, or its ID if this node does not know it.
func (v View) networkName(id string) string {
	for _, n := range v.Networks {
		if n.ID == id {
			return n.Name
		}
	}
	return id
}

// node returns the node with an ID.
func (v View) node(id string) protocol.Node {
	for _, n := range v.Nodes {
		if n.ID == id {
			return n
		}
	}
	return protocol.Node{ID: id}
}

// nodeName returns a node's hostname, or its ID if it has none.
func nodeName(n protocol.Node) string { return cmp.Or(n.Hostname, n.ID) }

// endpoint returns the endpoint with an address on a network.
func (v View) endpoint(vni uint32, addr netip.Addr) (protocol.Endpoint, bool) {
	n, _ := v.network(vni)
	for _, e := range n.Endpoints {
		if slices.Contains(e.Addrs, addr) {
			return e, true
		}
	}
	return protocol.Endpoint{}, false
}
