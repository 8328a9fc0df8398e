package overlay

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/object"
)

// nodeMarks maps the addresses of other nodes to the packet and connection marks that identify them on this node. A mark is also
// the number of the routing table that leads back to its node. Marks are unique, and a node keeps its mark, since
// connections carry it for as long as they last.
type nodeMarks map[netip.Addr]uint32

const (
	// markBits are the bits that differ between nodes.
	markBits = 0xffffff
	// maxMarks is how many are remembered, so that connections of nodes that left are not attributed to other nodes.
	maxMarks = 1 << 17
)

// assign gives a free mark to each peer without one, and returns the result. m is unchanged. If m is nil, the
// marks of an earlier process are first read from the current objects.
func (m nodeMarks) assign(current object.Set, peers []Peer) nodeMarks {
	if m == nil {
		m = currentMarks(current, peers)
	}
	var added []netip.Addr
	for _, p := range peers {
		a := tunnelAddr(p.Addr)
		if _, known := m[a]; a.IsValid() && !known {
			added = append(added, a)
		}
	}
	if len(added) == 0 {
		return m
	}
	if m = maps.Clone(m); len(m)+len(added) > maxMarks {
		m = m.only(peers)
	}
	taken := make(map[uint32]bool, len(m))
	for _, mark := range m {
		taken[mark] = true
	}
	slices.SortFunc(added, netip.Addr.Compare)
	for _, a := range slices.Compact(added) {
		mark := preferredMark(a)
		for taken[mark] {
			mark = rule.MarkPrefix | (mark+1)&markBits
		}
		m[a], taken[mark] = mark, true
	}
	return m
}

// only returns the marks of peers.
func (m nodeMarks) only(peers []Peer) nodeMarks {
	out := nodeMarks{}
	for _, p := range peers {
		if mark, ok := m[tunnelAddr(p.Addr)]; ok {
			out[tunnelAddr(p.Addr)] = mark
		}
	}
	return out
}

// currentMarks reads the marks from the packet filter's rules, or else from the routes back to nodes.
func currentMarks(current object.Set, peers []Peer) nodeMarks {
	out, taken, outside := nodeMarks{}, map[uint32]bool{}, map[netip.Addr]netip.Addr{}
	for _, p := range peers {
		outside[insideAddr(p.ID)] = tunnelAddr(p.Addr)
	}
	add := func(a netip.Addr, mark uint32) {
		a = cmp.Or(outside[a], a)
		if _, known := out[a]; !known && !taken[mark] && mark&^markBits == rule.MarkPrefix {
			out[a], taken[mark] = mark, true
		}
	}
	for o, v := range current {
		if o, ok := o.(object.Node); ok {
			add(o.Addr, v.(uint32))
		}
	}
	var back []object.Hop
	for o := range current {
		if o, ok := o.(object.Hop); ok && o.Key.To.Bits() == 0 {
			back = append(back, o)
		}
	}
	slices.SortFunc(back, func(a, b object.Hop) int { return cmp.Compare(a.Key.Table, b.Key.Table) })
	for _, o := range back {
		if h := current[o].(link.Hop); h.Node.IsValid() {
			add(h.Node, o.Key.Table)
		}
	}
	return out
}

// preferredMark returns the mark that a node gets unless another node has it.
func preferredMark(node netip.Addr) uint32 {
	b := shortID(node)
	return rule.MarkPrefix | uint32(b[1])<<16 | uint32(b[2])<<8 | uint32(b[3])
}
