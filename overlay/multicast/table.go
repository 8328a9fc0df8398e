package multicast

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

// Limit is how many copies a container may cause in a second on one network. A packet counts once for each other container there, and
// again for each further bytesPerCopy.
const Limit = 10_000

const bytesPerCopy = 1500

// state is what meshd tells the relay.
type state struct {
	Interfaces []overlay.RelayInterface
	// Cluster is nil if only Interfaces are known. The relay then keeps the rest.
	Cluster *overlay.RelayCluster
	// Workloads are those on the networks. They are nil if there is no network policy.
	Workloads []*policy.Workload
}

// table is a state, indexed for packets. Only its senders change.
type table struct {
	state
	policy   *policy.Index
	segments map[segmentKey]*segment
	// locals are the containers of this node by their interface's index.
	locals  map[int]local
	remotes map[member]remote
}

type segmentKey struct {
	vni uint32
	v6  bool
}

// segment has the containers of a network with one IP version.
type segment struct {
	overlay.RelayNetwork
	// here are those of this node by their interface's index, and nodes the others by their node.
	here    map[int]netip.Addr
	nodes   map[netip.Addr][]netip.Addr
	members int
}

type local struct {
	overlay.RelayInterface
	*sender
}

type remote struct {
	node netip.Addr
	*sender
}

// sender is what the relay remembers of a container's packets.
type sender struct {
	mu        sync.Mutex
	copies    *rate.Limiter
	fragments fragments
	// sent numbers the packets of a local container, and assembly joins those of a remote one.
	sent     uint16
	assembly assembly
}

// orNew returns s, or if that is nil a sender with a limit of copies per second.
func (s *sender) orNew(limit int) *sender {
	if s != nil {
		return s
	}
	return &sender{copies: rate.NewLimiter(rate.Limit(limit), limit)}
}

// charge reports whether the copies of a packet are within the sender's limit. One packet per second always is.
func (s *sender) charge(p *packet, receivers int) bool {
	copies := receivers * ((len(p.data) + bytesPerCopy - 1) / bytesPerCopy)
	return s.copies.AllowN(time.Now(), min(copies, Limit))
}

// next returns the table for a state. Containers keep their senders.
func (t *table) next(s state) *table {
	if s.Cluster == nil {
		s.Cluster, s.Workloads = t.Cluster, t.Workloads
	}
	n := &table{s, policy.NewIndex(policy.State{Workloads: s.Workloads}), map[segmentKey]*segment{}, map[int]local{}, map[member]remote{}}
	for _, network := range s.Cluster.Networks {
		for _, v6 := range []bool{false, true} {
			n.segments[segmentKey{network.VNI, v6}] = &segment{RelayNetwork: network, here: map[int]netip.Addr{}, nodes: map[netip.Addr][]netip.Addr{}}
		}
		for _, e := range network.Endpoints {
			m := member{network.VNI, e.Addr}
			n.remotes[m] = remote{e.Node, t.remotes[m].orNew(2 * Limit)} // packets bunch up on their way
		}
	}
	for _, i := range s.Interfaces {
		for _, a := range i.Addrs {
			m := member{i.VNI, a.Addr()}
			if g := n.segmentOf(m); g != nil {
				g.here[i.Ifindex], n.locals[i.Ifindex] = m.addr, local{i, t.locals[i.Ifindex].orNew(Limit)}
				g.members++
				delete(n.remotes, m) // the state may be out of date, but the interface exists
			}
		}
	}
	for m, r := range n.remotes {
		g := n.segmentOf(m)
		g.nodes[r.node] = append(g.nodes[r.node], m.addr)
		g.members++
	}
	return n
}

// segmentOf returns nil if the network has no multicast.
func (t *table) segmentOf(m member) *segment { return t.segments[segmentKey{m.vni, m.addr.Is6()}] }

// allows reports whether network policy would let the sender of a packet send the same to one container.
func (t *table) allows(vni uint32, p *packet, to netip.Addr) bool {
	if t.Workloads == nil {
		return true
	}
	source, destination := policy.End{Addr: p.from, Workload: t.policy.Owner(vni, p.from)}, policy.End{Addr: to, Workload: t.policy.Owner(vni, to)}
	return source.Workload != nil && destination.Workload != nil &&
		policy.Decide(source, destination, p.policyProtocol(), p.port, nil).Verdict() != policy.Refused
}
