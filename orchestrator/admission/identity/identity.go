// Package identity ensures that each hostname, address and key that nodes report belongs to only one node. It also
// checks the container IDs that nodes report.
//
// Managers cannot verify a hostname, and two machines may have the same one. But placement constraints send services
// and their secrets to hostnames, and nodes send overlay traffic to data addresses. So the first node that reports a
// value keeps it. Another node that reports the same value can run tasks, but is not treated as the first node.
package identity

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Report contains what a node reports about itself.
type Report struct {
	Hostname string
	DataAddr netip.Addr
	Keys     []store.EncryptionKey
	// From is the address that the node connects from, or zero if it is unknown. Unlike the
	// other values, the node cannot choose it freely.
	From netip.Addr
	// Hidden says that machines at other sites may rightly have the same DataAddr; see protocol.NAT.
	Hidden bool
	// Joining is set while the node joins the swarm with a token. It may then replace a node
	// that is down, because the machine was reinstalled.
	Joining bool
}

// Decision contains the values of a claim that managers store.
type Decision struct {
	// Hostname is marked as taken if another node has it (store.Node.HostnameTaken).
	Hostname string
	// DataAddr is zero if all data addresses of the node belong to others.
	DataAddr netip.Addr
	// Inside says that DataAddr is the node's address inside WireGuard, because a node at another site has the claimed one.
	Inside bool
	// Confirmed is the node's new store.Node.AddrConfirmed.
	Confirmed bool
	Keys      []store.EncryptionKey
	// Displaced are the nodes that lose their data address to this one.
	Displaced []*store.Node
	// Conflict describes the rejected parts of the claim. It is empty if there are none.
	Conflict string
}

// conflictPrefix is the prefix of the status messages of nodes with a rejected claim.
const conflictPrefix = "conflict: "

// DataAddr returns a data address in the form in which managers store it, so that equal
// addresses are stored in the same way. Only link-local addresses have a zone.
func DataAddr(a netip.Addr) netip.Addr {
	if a = a.Unmap(); a.IsLinkLocalUnicast() {
		return a
	}
	return a.WithZone("")
}

// sameAddr reports whether two addresses have the same destination. Zones are ignored, because
// they are names of interfaces, which differ between nodes.
func sameAddr(a, b netip.Addr) bool { return a.Unmap().WithZone("") == b.Unmap().WithZone("") }

// Decide checks the claim of a node. nodes are all nodes of the cluster, and self is the node
// as it is stored.
func Decide(nodes []*store.Node, self *store.Node, c Report) Decision {
	d := Decision{Hostname: c.Hostname, DataAddr: self.DataAddr}
	var conflicts []string
	if o := nameHolder(nodes, self, c); o != nil {
		d.Hostname = store.MarkHostname(c.Hostname)
		conflicts = append(conflicts, fmt.Sprintf("node %s had the hostname %s first, so node.hostname constraints do not match this one; "+
			"rename this machine, or remove that node if it is gone", o.ID, c.Hostname))
	}
	if c.Hidden && usedElsewhere(nodes, self, c) {
		d.DataAddr, d.Inside = wellknown.InsideAddr(self.ID), true
	} else if c.DataAddr.IsValid() {
		var holder *store.Node
		if holder, d.Displaced = addrHolder(nodes, self, c); holder == nil {
			d.DataAddr, d.Confirmed = c.DataAddr, confirms(nodes, self, c)
		} else {
			conflicts = append(conflicts, fmt.Sprintf("the data address %s belongs to node %s, so no traffic is sent to this one", c.DataAddr, holder.ID))
		}
	}
	if o := insideHolder(nodes, self); o != nil && len(c.Keys) > 0 {
		c.Keys = nil
		conflicts = append(conflicts, fmt.Sprintf("node %s has the same address inside WireGuard; let this one leave and join again", o.ID))
	}
	for _, k := range c.Keys {
		if o := keyHolder(nodes, self, c, k, d.Displaced); o != nil {
			conflicts = append(conflicts, fmt.Sprintf("a WireGuard key belongs to node %s", o.ID))
			continue
		}
		d.Keys = append(d.Keys, k)
	}
	if len(conflicts) > 0 {
		d.Conflict = conflictPrefix + strings.Join(conflicts, "; ")
	}
	return d
}

// nameHolder returns the node that already has the claimed hostname, or nil. The same machine may
// claim it again with a new node ID. But a container there connects from the same address, so the
// former node must not be up and have confirmed the address.
func nameHolder(nodes []*store.Node, self *store.Node, c Report) *store.Node {
	if c.Hostname == "" || !c.Joining && self.Description.Hostname == c.Hostname {
		return nil // the node already had the name, possibly together with others
	}
	return find(nodes, self, func(o *store.Node) bool {
		if !strings.EqualFold(o.Description.Hostname, c.Hostname) {
			return false
		}
		sameMachine := c.From.IsValid() && (sameAddr(o.DataAddr, c.From) || o.Status.Addr == c.From.String()) && (down(o) || !o.AddrConfirmed)
		return !sameMachine && !(c.Joining && down(o))
	})
}

// usedElsewhere reports whether a node behind another router has the claimed data address, or has had it. The node keeps its
// substitute, since connections depend on it.
func usedElsewhere(nodes []*store.Node, self *store.Node, c Report) bool {
	return wellknown.IsInside(self.DataAddr) || self.DataAddr != c.DataAddr && find(nodes, self, func(o *store.Node) bool {
		return sameAddr(o.DataAddr, c.DataAddr) && (o.Source != c.From || !down(o))
	}) != nil
}

// insideHolder returns an earlier node whose ID gives the same address inside WireGuard, or nil.
func insideHolder(nodes []*store.Node, self *store.Node) *store.Node {
	own := wellknown.InsideAddr(self.ID)
	return find(nodes, self, func(o *store.Node) bool {
		return wellknown.InsideAddr(o.ID) == own && !o.CreatedAt.After(self.CreatedAt)
	})
}

// addrHolder returns the node that keeps the claimed data address. If there is none, it returns
// the nodes that lose the address.
//
// A node that connects from the address gets it from one that only stated it. But containers on a
// machine, and machines behind the same NAT, connect from the same address. So they do not get it
// from a node that is up and has connected from there itself (store.Node.AddrConfirmed).
func addrHolder(nodes []*store.Node, self *store.Node, c Report) (holder *store.Node, displaced []*store.Node) {
	own := !c.Joining && self.DataAddr == c.DataAddr || sameAddr(c.From, c.DataAddr)
	for _, o := range nodes {
		if o.ID == self.ID || !sameAddr(o.DataAddr, c.DataAddr) || down(o) {
			continue
		}
		if yields := o.NAT.Hidden() && !c.Joining; !yields && (!own || o.AddrConfirmed) {
			return o, nil
		}
		displaced = append(displaced, o)
	}
	return nil, displaced
}

// confirms reports whether a claim confirms the data address of a node. If a node that is down had
// confirmed the same address, it gets it back when it returns.
func confirms(nodes []*store.Node, self *store.Node, c Report) bool {
	return sameAddr(c.From, c.DataAddr) && find(nodes, self, func(o *store.Node) bool {
		return o.AddrConfirmed && sameAddr(o.DataAddr, c.DataAddr)
	}) == nil
}

// keyHolder returns another node that has a key, or nil. A node that is down keeps its keys,
// which all others know, unless the claim seems to come from the same machine with a new node
// ID. That also claims the data address, and loses both if the other node returns.
func keyHolder(nodes []*store.Node, self *store.Node, c Report, k store.EncryptionKey, displaced []*store.Node) *store.Node {
	return find(nodes, self, func(o *store.Node) bool {
		back := down(o) && (!c.From.IsValid() || sameAddr(o.DataAddr, c.From) && sameAddr(o.DataAddr, c.DataAddr))
		losesKeys := slices.Contains(displaced, o) && !o.NAT.Hidden() // see Displace
		return !back && !losesKeys && slices.ContainsFunc(o.Keys, func(other store.EncryptionKey) bool {
			return slices.Equal(other.Key, k.Key)
		})
	})
}

func find(nodes []*store.Node, self *store.Node, is func(*store.Node) bool) *store.Node {
	i := slices.IndexFunc(nodes, func(o *store.Node) bool { return o.ID != self.ID && is(o) })
	if i < 0 {
		return nil
	}
	return nodes[i]
}

func down(n *store.Node) bool { return n.Status.State == swarm.NodeStateDown }

// Join decides on the claims of a joining node and updates the node.
func Join(nodes []*store.Node, n *store.Node) {
	claim := Report{Hostname: n.Description.Hostname, DataAddr: n.DataAddr, Joining: true}
	n.DataAddr = netip.Addr{}
	d := Decide(nodes, n, claim)
	n.Description.Hostname, n.DataAddr = d.Hostname, d.DataAddr
}

// Displace returns a copy of a node without its data address, which now belongs to node by. Without
// the address, no node needs its keys. A node behind NAT gets its address inside WireGuard instead.
func Displace(n *store.Node, by string) *store.Node {
	next := *n
	if n.NAT.Hidden() {
		next.DataAddr = wellknown.InsideAddr(n.ID)
		return &next
	}
	next.DataAddr, next.AddrConfirmed, next.Keys = netip.Addr{}, false, nil
	next.Explain(reasons.Conflict,
		fmt.Sprintf("%snode %s now has the data address %s, so no traffic is sent to this one", conflictPrefix, by, n.DataAddr))
	return &next
}

// Settle resolves conflicts between nodes that made the same claim at the same time through
// different managers. It must run after claim c of a node was stored, because then the later of
// the two nodes finds the earlier one. The node gives up its hostname or data address if
// another node has it. The transaction conflicts if the other node gives it up at the same
// time, so one of them always keeps it.
func Settle(tx *store.Tx, id string, c Report) {
	n := tx.Node(id)
	if n == nil || n.HostnameTaken() {
		return
	}
	claiming := *n
	claiming.Description.Hostname, claiming.DataAddr = "", netip.Addr{} // as before the claim
	nodes := tx.Nodes()
	d := Decide(nodes, &claiming, c)
	if d.Conflict == "" {
		return
	}
	next := *n
	next.Description.Hostname = d.Hostname
	if c.DataAddr.IsValid() {
		next.DataAddr = d.DataAddr
	}
	tx.Update(&next)
	for _, o := range nodes {
		if o.ID != id && (strings.EqualFold(o.Description.Hostname, c.Hostname) || c.DataAddr.IsValid() && sameAddr(o.DataAddr, c.DataAddr)) {
			same := *o
			tx.Update(&same)
		}
	}
}
