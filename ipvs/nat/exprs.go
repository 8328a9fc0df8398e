package nat

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/nftbatch"
	"github.com/meshd/meshd/internal/nftset"
	"github.com/meshd/meshd/ipvs"
)

// tables are the maps of one IP version. They are constant, so that other programs cannot change them.
type tables struct {
	version
	// ports maps (address, protocol, port), and vips addresses, to the chains of services.
	ports, vips *nftables.Set
	// backends maps the slots of VIPs to an address, and targets those of published ports to an address and a port. The slots of all
	// rules are numbered consecutively, see rule.firstSlot.
	backends, targets *nftables.Set
}

// The names of these two maps, without the suffix of the IP version.
const mapBackends, mapTargets = "backends", "targets"

// slotMaps returns the types of the maps whose keys are slots.
func slotMaps() (out []nftbatch.MapTypes) {
	for _, v := range versions() {
		out = append(out,
			nftbatch.MapTypes{Map: mapBackends + v.name, Key: nftbatch.Number(), Value: nftbatch.Address(v.is6())},
			nftbatch.MapTypes{Map: mapTargets + v.name, Key: nftbatch.Number(), Value: nftbatch.AddressAndPort(v.is6())})
	}
	return out
}

// putTables adds the maps of one IP version. The services' chains must exist.
func putTables(c *nftables.Conn, v version, rules []rule) (tables, error) {
	port, err := nftables.ConcatSetType(v.kind, nftables.TypeInetProto, nftables.TypeInetService)
	if err != nil {
		return tables{}, err
	}
	slot := nftables.TypeMark // a version of nft that ignores slotMaps would abort at plain integers, which have no length
	target, err := nftables.ConcatSetType(v.kind, nftables.TypeInetService)
	if err != nil {
		return tables{}, err
	}
	lookup := func(name string, key, value nftables.SetDatatype, concat bool) *nftables.Set {
		return &nftables.Set{Table: table(), Name: name + v.name, Constant: true, IsMap: true, KeyType: key, DataType: value, Concatenation: concat}
	}
	t := tables{
		v,
		lookup("ports", port, nftables.TypeVerdict, true),
		lookup("vips", v.kind, nftables.TypeVerdict, false),
		lookup(mapBackends, slot, v.kind, false),
		lookup(mapTargets, slot, target, false),
	}
	elements := t.elements(rules)
	for _, s := range []*nftables.Set{t.ports, t.vips, t.backends, t.targets} {
		if err := nftset.Create(c, s, elements[s]); err != nil {
			return t, err
		}
	}
	return t, nil
}

// slotsOf returns the map that has the slots of a rule.
func (t tables) slotsOf(r rule) *nftables.Set {
	if r.service.Published() {
		return t.targets
	}
	return t.backends
}

// elements returns the elements of the maps. A port that is published on a specific address has priority over one on all addresses.
func (t tables) elements(rules []rule) map[*nftables.Set][]nftables.SetElement {
	out, to := map[*nftables.Set][]nftables.SetElement{}, map[string]int{}
	for i, r := range rules {
		slots := t.slotsOf(r)
		for j, b := range r.slots {
			if !t.is(b.Addr) {
				break
			}
			value := padded(b.Addr.AsSlice(), b.Port)[:slots.DataType.Bytes]
			out[slots] = append(out[slots], nftables.SetElement{Key: number(r.firstSlot + j), Val: value})
		}
		for _, a := range r.nodes {
			if !t.is(a) {
				break
			}
			key := string(r.key(a))
			if _, taken := to[key]; !taken || !r.service.Everywhere() {
				to[key] = i
			}
		}
	}
	for key, i := range to {
		e := nftables.SetElement{Key: []byte(key), VerdictData: &expr.Verdict{Kind: expr.VerdictGoto, Chain: serviceChain(i).Name}}
		if rules[i].service.Published() {
			out[t.ports] = append(out[t.ports], e)
		} else {
			out[t.vips] = append(out[t.vips], e)
		}
	}
	return out
}

// key returns the service's key in the maps, for one of its addresses.
func (r rule) key(a netip.Addr) []byte {
	if !r.service.Published() {
		return a.AsSlice()
	}
	return portKey(a, r.service.Protocol, r.service.Port)
}

// portKey returns the key of a port in sets and maps (address, protocol, port).
func portKey(a netip.Addr, protocol ipvs.Protocol, port uint16) []byte {
	return padded(append(a.AsSlice(), byte(protocol), 0, 0, 0), port)
}

// padded appends a port, padded to the size of a register.
func padded(key []byte, port uint16) []byte {
	return append(binary.BigEndian.AppendUint16(key, port), 0, 0)
}

func number(i int) []byte { return binaryutil.NativeEndian.PutUint32(uint32(i)) }

// first is the first 4-byte register.
const first = uint32(unix.NFT_REG32_00)

// find returns the rules that jump to the chain of a connection's service: meta nfproto, ip daddr . meta l4proto . th dport vmap @ports; ip daddr vmap @vips.
// Connections into one of the subnets from outside of it skip the VIPs, unless a router of that network has sent them.
func (t tables) find(subnets []netip.Prefix) (ports []expr.Any, vips [][]expr.Any) {
	behind := first + t.size/4
	to := func(s *nftables.Set, more ...expr.Any) []expr.Any {
		out := append(t.isVersion(), &expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: t.source + t.size, Len: t.size})
		return append(append(out, more...), &expr.Lookup{SourceRegister: first, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true, SetName: s.Name, SetID: s.ID})
	}
	ports = to(t.ports,
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: behind},
		&expr.Payload{DestRegister: behind + 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2})
	for _, s := range subnets {
		if t.is(s.Addr()) {
			vips = append(vips, slices.Concat(t.isVersion(), t.inSubnet(t.source+t.size, expr.CmpOpEq, s), t.inSubnet(t.source, expr.CmpOpNeq, s), notRouted(),
				[]expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}}))
		}
	}
	return ports, append(vips, to(t.vips))
}

// refuse is the rule of a VIP without a backend, since the node's ICMP errors enter no network: meta l4proto tcp reject with tcp reset.
func refuse() []expr.Any {
	return append(isProtocol(unix.IPPROTO_TCP), &expr.Reject{Type: unix.NFT_REJECT_TCP_RST})
}

func isProtocol(protocol byte) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: first}, &expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: []byte{protocol}},
	}
}

// loopback is the index of lo.
const loopback = 1

// staysHere matches the node's packets to itself: oif lo.
func staysHere() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyOIF, Register: first}, &expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: number(loopback)}}
}

// notRouted matches packets without wellknown.RangeMark of the overlay: meta mark & 0xff000000 != 0x32000000.
func notRouted() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: first},
		&expr.Bitwise{SourceRegister: first, DestRegister: first, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(0xff000000), Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: first, Data: binaryutil.NativeEndian.PutUint32(0x32000000)},
	}
}

// inSubnet compares the network part of the address at an offset in the header with that of a subnet.
func (v version) inSubnet(offset uint32, op expr.CmpOp, s netip.Prefix) []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: v.size},
		&expr.Bitwise{SourceRegister: first, DestRegister: first, Len: v.size, Mask: net.CIDRMask(s.Bits(), s.Addr().BitLen()), Xor: make([]byte, v.size)},
		&expr.Cmp{Op: op, Register: first, Data: s.Masked().Addr().AsSlice()},
	}
}

// notTo ends a chain for packets to an IPv4 address: ip daddr ADDRESS return.
func notTo(a netip.Addr) []expr.Any {
	four := versions()[0]
	return append(four.isVersion(),
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: four.source + four.size, Len: four.size},
		&expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: a.AsSlice()},
		&expr.Verdict{Kind: expr.VerdictReturn})
}

// leaveFrom gives port forwards to other nodes this node's address as their source. Every node has the mesh address, so one without eBPF
// could not respond to it: ip saddr MESH ct original ip daddr MESH oif != lo oifname != "mv*" snat to NODE.
func leaveFrom(mesh, node netip.Addr) []expr.Any {
	four := versions()[0]
	isMesh := &expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: mesh.AsSlice()}
	return append(four.isVersion(),
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: four.source, Len: four.size}, isMesh,
		four.called(), isMesh,
		&expr.Meta{Key: expr.MetaKeyOIF, Register: first}, &expr.Cmp{Op: expr.CmpOpNeq, Register: first, Data: number(loopback)},
		&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: first}, &expr.Cmp{Op: expr.CmpOpNeq, Register: first, Data: []byte("mv")},
		&expr.Immediate{Register: first, Data: node.AsSlice()},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(four.proto), RegAddrMin: first})
}

// keepSource6 keeps the engine from masquerading its containers' IPv6 connections to tasks on other nodes. The kernel would choose the
// mesh address, which every node has, as the closest one (RFC 6724): oifname mesh-vx0 snat to ip6 saddr.
func keepSource6() []expr.Any {
	six := versions()[1]
	return append(six.isVersion(),
		&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: first}, &expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: []byte(tunnelDevice + "\x00")},
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: six.source, Len: six.size},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(six.proto), RegAddrMin: first})
}

func (v version) isVersion() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: first},
		&expr.Cmp{Op: expr.CmpOpEq, Register: first, Data: []byte{v.proto}},
	}
}

// called loads the destination that a connection had before its translation.
func (v version) called() expr.Any {
	const original = 0
	return nftbatch.CtAddress(original, expr.CtKeyDST, v.is6(), first)
}

// dnat returns the rule of a service's chain: dnat to SLOT map @backends, or @targets for a published port.
func (t tables) dnat(r rule) []expr.Any {
	match, slots := t.isVersion(), t.slotsOf(r)
	nat := &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(t.proto), RegAddrMin: first}
	if r.service.Published() {
		nat.RegProtoMin, nat.Specified = first+t.size/4, true
		match = append(match, isProtocol(byte(r.service.Protocol))...) // nft loads no translation of a port without it
	}
	return slices.Concat(match, r.slot(t.version, first), []expr.Any{
		&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: slots.Name, SetID: slots.ID}, nat,
	})
}

// seed is constant so that clients keep their backend when the rules change.
const seed = 0x6d657368

// slot writes the slot of a new connection to a register: by the client's address, in turn, or at random.
func (r rule) slot(v version, register uint32) []expr.Any {
	n, offset := uint32(len(r.slots)), uint32(r.firstSlot)
	if r.service.Affinity > 0 || r.service.Algorithm == ipvs.Maglev && r.service.Table == ipvs.DefaultTable {
		return []expr.Any{
			&expr.Payload{DestRegister: register, Base: expr.PayloadBaseNetworkHeader, Offset: v.source, Len: v.size},
			&expr.Hash{
				SourceRegister: register, DestRegister: register, Length: v.size, Modulus: n, Offset: offset, Seed: seed, Type: expr.HashTypeJenkins,
			},
		}
	}
	kind := uint32(unix.NFT_NG_RANDOM)
	if r.service.Algorithm == ipvs.RoundRobin {
		kind = unix.NFT_NG_INCREMENTAL
	}
	return []expr.Any{&expr.Numgen{Register: register, Modulus: n, Offset: offset, Type: kind}}
}

// hairpin returns the rule for connections of local backends to themselves. Their source becomes the address that was called: backends
// would drop packets with their own address as the source, and answers to an address of the node could leave by another interface of
// theirs, where they are dropped. The rule matches ip saddr . ip daddr. It is nil if there is no local backend.
func (v version) hairpin(c *nftables.Conn, rules []rule) ([]expr.Any, error) {
	pair, err := nftables.ConcatSetType(v.kind, v.kind)
	if err != nil {
		return nil, err
	}
	set := &nftables.Set{Table: table(), Name: "selves" + v.name, Constant: true, Concatenation: true, KeyType: pair}
	var elements []nftables.SetElement
	for _, a := range locals(rules, v) {
		elements = append(elements, nftables.SetElement{Key: append(a.AsSlice(), a.AsSlice()...)})
	}
	if len(elements) == 0 {
		return nil, nil
	}
	if err := nftset.Create(c, set, elements); err != nil {
		return nil, err
	}
	return append(v.isVersion(),
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: v.source, Len: v.size},
		&expr.Payload{DestRegister: first + v.size/4, Base: expr.PayloadBaseNetworkHeader, Offset: v.source + v.size, Len: v.size},
		&expr.Lookup{SourceRegister: first, SetName: set.Name, SetID: set.ID},
		v.called(),
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(v.proto), RegAddrMin: first}), nil
}
