package store

import (
	"net/netip"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// Node is a node of the cluster.
type Node struct {
	swarm.Node
	// DataAddr is the address that peers send overlay traffic to.
	DataAddr netip.Addr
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
	// Entry is set while the node holds a floating address that another node could take. A drain leaves its tasks alone until the address
	// has moved, because clients may reach only those.
	Entry bool `json:",omitempty"`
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
}

// takenMark is appended to the hostname in a node's description if another node had the name
// first, so that clients show it. Hostnames never contain a space.
const takenMark = " (name taken)"

// Hostname returns the hostname that the node reports.
func (o *Node) Hostname() string { return strings.TrimSuffix(o.Description.Hostname, takenMark) }

// HostnameTaken reports whether another node had this hostname first. Constraints on the
// hostname then match only the other node.
func (o *Node) HostnameTaken() bool { return strings.HasSuffix(o.Description.Hostname, takenMark) }

// MarkHostname returns the hostname for the description of a node whose name is taken.
func MarkHostname(name string) string { return strings.TrimSuffix(name, takenMark) + takenMark }
