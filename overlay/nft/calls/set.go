package calls

import (
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/overlay/nft/rule"
)

// portSet is a pair of sets with addresses and TCP ports, one for each IP version.
type portSet string

const redirected, closed portSet = "calls", "closed"

func (s portSet) name(v6 bool) string {
	if v6 {
		return string(s) + "6"
	}
	return string(s) + "4"
}

// create adds the set unless it exists.
func (s portSet) create(c *nftables.Conn, t *nftables.Table, v6 bool) (*nftables.Set, error) {
	set := &nftables.Set{Table: t, Name: s.name(v6), KeyType: nftables.MustConcatSetType(rule.AddrType(v6), nftables.TypeInetService)}
	return set, nftset.Create(c, set, nil)
}

// fill replaces the elements of the set by those ports that have its IP version.
func (s portSet) fill(c *nftables.Conn, t *nftables.Table, v6 bool, ports []netip.AddrPort) error {
	set, err := s.create(c, t, v6)
	if err != nil {
		return err
	}
	c.FlushSet(set)
	var elements []nftables.SetElement
	for _, p := range ports {
		if p.Addr().Is6() == v6 {
			elements = append(elements, nftables.SetElement{Key: slices.Concat(p.Addr().AsSlice(), portBytes(p), []byte{0, 0})})
		}
	}
	return nftset.Add(c, set, elements)
}

// isEmpty reports whether the set is missing or has no elements.
func (s portSet) isEmpty(c *nftables.Conn, t *nftables.Table, v6 bool) bool {
	elements, _ := c.GetSetElements(&nftables.Set{Table: t, Name: s.name(v6)})
	return len(elements) == 0
}

// has matches packets whose source or destination is in the set, and lacks matches the others of the same IP version.
func (s portSet) has(v6 bool, end rule.Addr) []expr.Any   { return s.lookup(v6, end, false) }
func (s portSet) lacks(v6 bool, end rule.Addr) []expr.Any { return s.lookup(v6, end, true) }

func (s portSet) lookup(v6 bool, end rule.Addr, invert bool) []expr.Any {
	addr, port := end.Load(v6), rule.Transport(rule.DestinationPort, 2)
	if end == rule.Source {
		port.Offset = rule.SourcePort
	}
	port.DestRegister += addr.Len / 4
	return slices.Concat(rule.IsFamily(v6), rule.Protocol(unix.IPPROTO_TCP),
		[]expr.Any{addr, port, &expr.Lookup{SourceRegister: rule.Register, SetName: s.name(v6), Invert: invert}})
}
