package bridge

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/nft/rule"
	"github.com/meshd/meshd/overlay/nft/table"
)

// The sets of EdgeTable: which addresses each container's interface may send from, which nodes may send
// tunnelled packets, and the mark that identifies the node.
const (
	setMACs   = "macs"
	setAddrs4 = "addrs4"
	setAddrs6 = "addrs6"
	setPeers4 = "peers4"
	setPeers6 = "peers6"
	setMarks4 = "marks4"
	setMarks6 = "marks6"
	setUp     = "up" // marks
	// The addresses on the mesh network of containers without external access.
	setIsolated4 = "isolated4"
	setIsolated6 = "isolated6"
)

// Source is an address that a container may send packets from.
type Source struct {
	Device string
	// MAC is the only one that the device may use. Addr is one of its IP addresses.
	MAC  [6]byte
	Addr netip.Addr
}

// EdgePeer is a node that may send tunnelled packets. Mark identifies it on this node, or is zero if it has
// none.
type EdgePeer struct {
	Addr netip.Addr
	Mark uint32
}

const deviceSize = 16 // IFNAMSIZ

func edgeSets() []*nftables.Set {
	set := func(name string, types ...nftables.SetDatatype) *nftables.Set {
		key := types[0]
		if len(types) > 1 {
			key, _ = nftables.ConcatSetType(types...) // fails only with more types
		}
		return &nftables.Set{Table: edgeTable(), Name: name, KeyType: key, Concatenation: len(types) > 1}
	}
	marks4, marks6 := set(setMarks4, nftables.TypeIPAddr), set(setMarks6, nftables.TypeIP6Addr)
	for _, s := range []*nftables.Set{marks4, marks6} {
		s.IsMap, s.DataType = true, nftables.TypeMark
	}
	return []*nftables.Set{
		set(setMACs, nftables.TypeIFName, nftables.TypeEtherAddr),
		set(setAddrs4, nftables.TypeIFName, nftables.TypeIPAddr), set(setAddrs6, nftables.TypeIFName, nftables.TypeIP6Addr),
		set(setPeers4, nftables.TypeIPAddr), set(setPeers6, nftables.TypeIP6Addr), marks4, marks6, set(setUp, nftables.TypeMark),
		set(setIsolated4, nftables.TypeIPAddr), set(setIsolated6, nftables.TypeIP6Addr),
	}
}

func edgeSet(name string) *nftables.Set {
	sets := edgeSets()
	return sets[slices.IndexFunc(sets, func(s *nftables.Set) bool { return s.Name == name })]
}

// elements are the elements of one change, by set.
type elements map[string][]nftables.SetElement

func (s Source) elements() elements {
	name := make([]byte, deviceSize)
	copy(name, s.Device)
	addrs := setAddrs4
	if s.Addr.Is6() {
		addrs = setAddrs6
	}
	return elements{
		setMACs: {{Key: slices.Concat(name, s.MAC[:], []byte{0, 0})}}, // padded to registers
		addrs:   {{Key: slices.Concat(name, s.Addr.AsSlice())}},
	}
}

func (p EdgePeer) elements() elements {
	peers, marks := setPeers4, setMarks4
	if p.Addr.Is6() {
		peers, marks = setPeers6, setMarks6
	}
	out := elements{peers: {{Key: p.Addr.AsSlice()}}}
	if p.Mark != 0 {
		out[marks] = []nftables.SetElement{{Key: p.Addr.AsSlice(), Val: binaryutil.NativeEndian.PutUint32(p.Mark)}}
	}
	return out
}

// PutSource allows a container to send from an address.
func PutSource(s Source) error { return changeSets(s.elements(), (*nftables.Conn).SetAddElements) }

// DeleteSource reverts PutSource. The device's MAC address stays as long as it has another IP address.
func DeleteSource(s Source) error {
	gone := s.elements()
	all, err := Sources()
	if err != nil {
		return err
	}
	for other := range all {
		if other.Device == s.Device && other.Addr != s.Addr {
			delete(gone, setMACs)
		}
	}
	return changeSets(gone, (*nftables.Conn).SetDeleteElements)
}

// PutEdgePeer accepts tunnelled packets of a node. It replaces the mark of a known node.
func PutEdgePeer(p EdgePeer) error {
	err := changeSets(p.elements(), (*nftables.Conn).SetAddElements)
	if err == nil || p.Mark == 0 {
		return err
	}
	return changeSets(p.elements(), func(c *nftables.Conn, s *nftables.Set, list []nftables.SetElement) error {
		if s.IsMap {
			if err := c.SetDeleteElements(s, list); err != nil {
				return err
			}
		}
		return c.SetAddElements(s, list)
	})
}

// DeleteEdgePeer reverts PutEdgePeer.
func DeleteEdgePeer(p EdgePeer) error {
	return changeSets(p.elements(), (*nftables.Conn).SetDeleteElements)
}

func changeSets(e elements, do func(*nftables.Conn, *nftables.Set, []nftables.SetElement) error) error {
	return table.Change("sets of table "+EdgeTable, func(c *nftables.Conn) error {
		for name, list := range e {
			if err := do(c, edgeSet(name), list); err != nil {
				return fmt.Errorf("nftables: set %s: %w", name, err)
			}
		}
		return nil
	})
}

// Sources lists the addresses that containers may send from.
func Sources() (map[Source]bool, error) {
	all, err := readSets(setMACs, setAddrs4, setAddrs6)
	if err != nil {
		return nil, err
	}
	macs := map[string][6]byte{}
	for _, e := range all[setMACs] {
		macs[deviceOf(e.Key)] = [6]byte(e.Key[deviceSize : deviceSize+6])
	}
	out := map[Source]bool{}
	for _, e := range slices.Concat(all[setAddrs4], all[setAddrs6]) {
		a, ok := netip.AddrFromSlice(e.Key[deviceSize:])
		mac, has := macs[deviceOf(e.Key)]
		if ok && has {
			out[Source{deviceOf(e.Key), mac, a}] = true
		}
	}
	return out, nil
}

func deviceOf(key []byte) string { return string(bytes.TrimRight(key[:deviceSize], "\x00")) }

// EdgePeers lists the nodes that may send tunnelled packets, with their marks.
func EdgePeers() (map[EdgePeer]bool, error) {
	all, err := readSets(setPeers4, setPeers6, setMarks4, setMarks6)
	if err != nil {
		return nil, err
	}
	marks := map[netip.Addr]uint32{}
	for _, e := range slices.Concat(all[setMarks4], all[setMarks6]) {
		if a, ok := netip.AddrFromSlice(e.Key); ok && len(e.Val) == 4 {
			marks[a] = binaryutil.NativeEndian.Uint32(e.Val)
		}
	}
	out := map[EdgePeer]bool{}
	for _, e := range slices.Concat(all[setPeers4], all[setPeers6]) {
		if a, ok := netip.AddrFromSlice(e.Key); ok {
			out[EdgePeer{a, marks[a]}] = true
		}
	}
	return out, nil
}

// readSets reads sets by name. A missing table has none.
func readSets(names ...string) (map[string][]nftables.SetElement, error) {
	c := new(nftables.Conn)
	t, err := table.Find(c, EdgeTable, edgeTable().Family)
	if err != nil || t == nil {
		return nil, err
	}
	sets, err := c.GetSets(t)
	if err != nil {
		return nil, fmt.Errorf("nftables: sets of table %s: %w", EdgeTable, err)
	}
	out := map[string][]nftables.SetElement{}
	for _, s := range sets {
		if !slices.Contains(names, s.Name) {
			continue
		}
		if out[s.Name], err = c.GetSetElements(edgeSet(s.Name)); err != nil {
			return nil, fmt.Errorf("nftables: set %s: %w", s.Name, err)
		}
	}
	return out, nil
}

// notAllowed: iifname . ether saddr != @macs; iifname . ip saddr != @addrs4; ip6 for IPv6.
func notAllowed(set string) []expr.Any {
	field := rule.Source.Load(set == setAddrs6)
	var ethernet []expr.Any // nft needs it to name the field, and cannot load the saved rule otherwise
	if set == setMACs {
		ethernet = rule.Meta(expr.MetaKeyIIFTYPE, expr.CmpOpEq, binaryutil.NativeEndian.PutUint16(unix.ARPHRD_ETHER))
		field = &expr.Payload{Base: expr.PayloadBaseLLHeader, Offset: rule.EtherSource, Len: rule.EtherSize}
	}
	field.DestRegister = rule.AfterName
	return append(ethernet,
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: rule.Register}, field,
		&expr.Lookup{SourceRegister: rule.Register, SetName: set, Invert: true})
}

// receivedByItself matches ICMP errors that quote a packet to an address of the interface: iifname . ct reply ip saddr @addrs4; ip6 for
// IPv6. An error can quote a connection that its sender has no part in.
func receivedByItself(v6 bool) []expr.Any {
	set := setAddrs4
	if v6 {
		set = setAddrs6
	}
	return append(rule.IsFamily(v6),
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: rule.Register}, rule.QuotedServer(v6, rule.AfterName),
		&expr.Lookup{SourceRegister: rule.Register, SetName: set})
}
