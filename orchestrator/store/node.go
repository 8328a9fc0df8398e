package store

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Node is a node of the cluster.
type Node struct {
	swarm.Node
	// Reason belongs to Status. Read it with Why.
	Reason reasons.Stored[reasons.Node] `json:",omitzero"`
	// DataAddr is the address that peers send overlay traffic to. See also OwnAddr.
	DataAddr netip.Addr
	NAT      protocol.NAT `json:",omitempty"`
	// Unreached is set while the node has had no path to another one since it joined. It gets no tasks on overlay networks.
	Unreached bool `json:",omitempty"`
	// AddrConfirmed is set if the node connected to a manager from DataAddr. Other nodes that connect
	// from there do not get the address while this one is up.
	AddrConfirmed bool `json:",omitempty"`
	// Source is the address that the node last connected to another manager from, if that is not DataAddr. Firewalls must accept it.
	Source netip.Addr `json:",omitzero"`
	// Direct reports whether the node accepts overlay packets without encapsulation.
	Direct bool
	// Keys are the node's public keys for encrypted packets, newest first. The node creates
	// them.
	Keys []EncryptionKey `json:",omitempty"`
	// Stopping is set while the node's machine is shutting down, and until the node opens a
	// session after its next start. No tasks run on the node in the meantime.
	Stopping bool `json:",omitempty"`
	// Responds is set on a node that is down while its machine is known to be alive. Then only its meshd is away.
	Responds bool `json:",omitempty"`
	// Entry is set while the node holds a floating address that another node could take. A drain leaves its tasks alone until the address
	// has moved, because clients may reach only those.
	Entry bool `json:",omitempty"`
}

// Why returns the reason for the status of the node.
func (o *Node) Why() reasons.Node {
	if o.Reason.Explains(o.Status.Message) {
		return o.Reason.Reason
	}
	return reasons.NodeFromText(o.Status)
}

// OwnAddr returns the data address that the node has reported. If a node at another site had it first, DataAddr is the node's address
// inside WireGuard instead.
func (o *Node) OwnAddr() netip.Addr {
	if wellknown.IsInside(o.DataAddr) {
		own, _ := netip.ParseAddr(o.Status.Addr) // it is stored together with DataAddr
		return own
	}
	return o.DataAddr
}

// ProbeAddr returns where managers probe the node's machine. Behind NAT that is inside WireGuard, where no router can respond for it.
func (o *Node) ProbeAddr() netip.Addr {
	if o.NAT == protocol.NATOutbound {
		return wellknown.InsideAddr(o.ID)
	}
	return o.DataAddr
}

// FormerID returns the ID that the node had in Docker Swarm, or "".
func (o *Node) FormerID() string { return o.Spec.Labels[label.FormerID] }

// LacksOnlyDaemon reports whether the node is down, but its machine still runs its tasks. o may be nil.
func (o *Node) LacksOnlyDaemon() bool {
	return o != nil && o.Responds && o.Status.State == swarm.NodeStateDown && o.Why() != reasons.Left
}

// Explain replaces the message in the status of the node.
func (o *Node) Explain(why reasons.Node, message string) {
	o.Status.Message, o.Reason = message, reasons.Beside(why, message)
}

// Kind implements Object.
func (*Node) Kind() Kind { return KindNode }

// Key implements Object.
func (o *Node) Key() string       { return o.ID }
func (o *Node) meta() *swarm.Meta { return &o.Meta }
func (o *Node) clone() Object     { c := *o; return &c }

// SetSource records the address that the node has connected from. It ignores the zero value.
func (n *Node) SetSource(a netip.Addr) {
	switch {
	case a == n.DataAddr:
		n.Source = netip.Addr{}
	case a.IsValid():
		n.Source = a
	}
}

// EncryptionKey is a public WireGuard key of a node.
type EncryptionKey struct {
	// Epoch is the KeyEpoch of the cluster that the key was created for.
	Epoch uint64
	Key   []byte
	// Port is the UDP port for packets that are encrypted with this key.
	Port uint16
	// MappedPort is the port that the node's router has given to its packets to a manager, or zero.
	MappedPort uint16 `json:",omitempty"`
}

// takenMark is appended to the hostname in a node's description if another node had the name
// first, so that clients show it. Hostnames never contain a space.
const takenMark = " (name taken)"

// Hostname returns the hostname that the node reports.
func (o *Node) Hostname() string { return strings.TrimSuffix(o.Description.Hostname, takenMark) }

// NodeRef returns what names a node in a command: its hostname, or its ID if another node has the same one, as after a rejoin.
func (v *View) NodeRef(id, hostname string) string {
	for _, n := range v.Nodes() {
		if n.ID != id && n.Hostname() == hostname {
			return id
		}
	}
	return hostname
}

// HostnameTaken reports whether another node had this hostname first. Constraints on the
// hostname then match only the other node.
func (o *Node) HostnameTaken() bool { return strings.HasSuffix(o.Description.Hostname, takenMark) }

// MarkHostname returns the hostname for the description of a node whose name is taken.
func MarkHostname(name string) string { return strings.TrimSuffix(name, takenMark) + takenMark }

// block keeps a removed node out of the cluster until its certificates have expired.
type block struct {
	swarm.Meta
	NodeID string
	Until  time.Time
}

// Kind implements Object.
func (*block) Kind() Kind { return KindBlock }

// Key implements Object.
func (o *block) Key() string       { return o.NodeID }
func (o *block) meta() *swarm.Meta { return &o.Meta }
func (o *block) clone() Object     { c := *o; return &c }

// maxUnblocked limits the number of expired blocks that one change removes.
const maxUnblocked = 100

// Blocked reports whether a node was removed and may still have a valid certificate.
func (v *View) Blocked(nodeID string) bool {
	return blockTable.in(v).get(nodeID) != nil || v.blockedInOldForm(nodeID)
}

// BlockNodes blocks nodes until a time, and removes blocks that have expired.
func (t *Tx) BlockNodes(now, until time.Time, nodeIDs ...string) {
	t.removeExpiredBlocks(now, nodeIDs)
	for _, id := range nodeIDs {
		t.Save(&block{NodeID: id, Until: until.UTC()})
	}
}

// removeExpiredBlocks removes some blocks that have expired, except those of the nodes to keep.
func (t *Tx) removeExpiredBlocks(now time.Time, keep []string) {
	today, left := day(now), maxUnblocked
	for end, blocks := range blockTable.in(t.View).unscoped().index(blockByEnd) {
		if end >= today {
			continue
		}
		for _, b := range blocks {
			if slices.Contains(keep, b.NodeID) {
				continue
			}
			if left == 0 {
				return
			}
			left--
			t.Remove(b)
		}
	}
}

func day(at time.Time) string { return at.UTC().Format(time.DateOnly) }
