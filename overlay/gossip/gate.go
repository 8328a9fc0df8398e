package gossip

import (
	"errors"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Limits on the resources that other machines can make this node's gossip use. They scale with the cluster where legitimate use
// does, so that they need no configuration.
const (
	// maxMemberStreams limits the open TCP streams from all members' addresses, and maxPerMember those from one address. Memberlist
	// itself serves 128 concurrent state exchanges. Several members may share an address behind NAT.
	maxMemberStreams, maxPerMember = 256, 64
	// maxOtherStreams and maxPerOther are the same limits for all other addresses. They are not zero, since a
	// member may connect from another address than the one it announces.
	maxOtherStreams, maxPerOther = 16, 4
	// baseMessage and perMember limit the message of a stream in bytes. The state of a cluster takes about 120
	// bytes per member. baseMessage alone has room for 2,000 members, for a node that does not know their
	// number yet.
	baseMessage, perMember = 256 << 10, 512
	// maxUnlisted is the number of nodes that gossip may introduce before the managers
	// have listed them.
	maxUnlisted = 1024
	// reapedAfter is the time after a node's death by which memberlist has certainly removed it. Memberlist reaps dead nodes once per
	// probe round.
	reapedAfter = 15 * time.Minute
	// maxName and maxMeta limit a node's name and metadata in bytes. With them the state of maxUnlisted nodes
	// is smaller than baseMessage. IDs have 25 bytes.
	maxName, maxMeta = 64, 16
	// version is the protocol version of all nodes, that of memberlist.DefaultLANConfig.
	version = memberlist.ProtocolVersion2Compatible
)

var (
	errUnlisted    = errors.New("too many nodes that the managers have not listed")
	errInvalidNode = errors.New("invalid description of a node")
)

// gate enforces the limits. Its mutex is a leaf lock.
type gate struct {
	mu       sync.Mutex
	ids      map[string]Member
	addrs    map[netip.Addr]bool
	unlisted map[string]time.Time // time of death, zero while they are alive
	streams  map[netip.Addr]int
	// members and others count the open streams.
	members, others int
}

func newGate() *gate {
	return &gate{unlisted: map[string]time.Time{}, streams: map[netip.Addr]int{}}
}

// list replaces the members.
func (g *gate) list(members []Member) {
	ids, addrs := make(map[string]Member, len(members)), make(map[netip.Addr]bool, len(members))
	for _, m := range members {
		ids[m.ID], addrs[m.Addr.Addr().Unmap()] = m, true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ids, g.addrs = ids, addrs
	maps.DeleteFunc(g.unlisted, func(id string, _ time.Time) bool { return ids[id].ID != "" })
}

// enter admits a new stream if the limits allow it. If ok, the caller must call leave when the stream is closed.
func (g *gate) enter(from netip.Addr) (leave func(), ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	total, most, each := &g.others, maxOtherStreams, maxPerOther
	if g.addrs[from] {
		total, most, each = &g.members, maxMemberStreams, maxPerMember
	}
	if *total >= most || g.streams[from] >= each {
		return nil, false
	}
	*total++
	g.streams[from]++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		*total--
		if g.streams[from]--; g.streams[from] == 0 {
			delete(g.streams, from)
		}
	}, true
}

// member returns a node, and whether managers have listed it.
func (g *gate) member(id string) (Member, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m, listed := g.ids[id]
	return m, listed
}

// maxMessage returns the limit of a stream's message in bytes.
func (g *gate) maxMessage() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return baseMessage + perMember*len(g.ids)
}

// validNode reports whether n could describe a meshd node. Memberlist stops all state exchanges if a single node has incompatible
// protocol versions, and never removes a node without an address.
func validNode(n *memberlist.Node) bool {
	supported := n.PMin <= version && n.PCur == version && version <= n.PMax && n.DMin == 0 && n.DCur == 0
	_, addressed := netip.AddrFromSlice(n.Addr)
	return supported && addressed && len(n.Name) <= maxName && len(n.Meta) <= maxMeta
}

// NotifyAlive implements memberlist.AliveDelegate. It is called under memberlist's locks.
func (g *gate) NotifyAlive(n *memberlist.Node) error {
	if !validNode(n) {
		return errInvalidNode
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, listed := g.ids[n.Name]; listed {
		return nil
	}
	if _, known := g.unlisted[n.Name]; known {
		return nil // may be a stale message about a dead node; joined is called if the node is alive
	}
	if len(g.unlisted) >= maxUnlisted {
		maps.DeleteFunc(g.unlisted, func(_ string, left time.Time) bool { return !left.IsZero() && time.Since(left) > reapedAfter })
		if len(g.unlisted) >= maxUnlisted {
			return errUnlisted
		}
	}
	g.unlisted[n.Name] = time.Now()
	return nil
}

// joined is called for each node that memberlist adds, under its locks.
func (g *gate) joined(id string) { g.mark(id, time.Time{}) }

// left is called for each node that memberlist declares dead, under its locks.
func (g *gate) left(id string) { g.mark(id, time.Now()) }

func (g *gate) mark(id string, left time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, there := g.unlisted[id]; there {
		g.unlisted[id] = left
	}
}
