package multicast

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Relays send each other packets in parts, since a container's longest packet leaves no room for a header, and many networks drop
// fragments. The header of a part is:
//
//	version (1 byte, zero), VNI (3), the sender's address (16), the packet's number (2), its length (2), the part's offset (2)
const partHeader = 26

// etherType is that of parts in the tunnel. It is one for local experiments (IEEE 802), and ETH_P_RELAY in datapath/bpf/multicast.h.
const etherType = 0x88b6

// member is an address of a container.
type member struct {
	vni  uint32
	addr netip.Addr
}

// part is a piece of a packet.
type part struct {
	sender         member
	number         uint16
	length, offset int
	data           []byte
}

// split returns the encoded parts of a packet. None is longer than room bytes.
func split(sender member, number uint16, packet []byte, room int) (parts [][]byte) {
	addr, offset := sender.addr.As16(), 0
	for data := range slices.Chunk(packet, room-partHeader) {
		b := append(binary.BigEndian.AppendUint32(make([]byte, 0, partHeader+len(data)), sender.vni), addr[:]...)
		for _, field := range []uint16{number, uint16(len(packet)), uint16(offset)} {
			b = binary.BigEndian.AppendUint16(b, field)
		}
		parts, offset = append(parts, append(b, data...)), offset+len(data)
	}
	return parts
}

// decodePart decodes a part. One of another version has a VNI that no network has.
func decodePart(b []byte) (part, bool) {
	if len(b) <= partHeader {
		return part{}, false
	}
	p := part{
		sender: member{binary.BigEndian.Uint32(b), netip.AddrFrom16([16]byte(b[4:])).Unmap()}, number: binary.BigEndian.Uint16(b[20:]),
		length: int(binary.BigEndian.Uint16(b[22:])), offset: int(binary.BigEndian.Uint16(b[24:])), data: b[partHeader:],
	}
	return p, p.offset+len(p.data) <= p.length
}

// assembly joins the parts of one sender. They take the same path, so they arrive in order.
type assembly struct {
	number uint16
	data   []byte
}

// add returns the packet that a part completes, or nil. It is valid until the next call.
func (a *assembly) add(p part) []byte {
	if p.offset == 0 {
		a.number, a.data = p.number, a.data[:0]
	}
	if p.number != a.number || p.offset != len(a.data) {
		return nil
	}
	if a.data = append(a.data, p.data...); len(a.data) < p.length {
		return nil
	}
	return a.data
}

// tunnelHeader returns what precedes a part in the tunnel: VXLAN with VNI 0, which no network has, and Ethernet.
func tunnelHeader() []byte {
	return []byte{8, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, etherType >> 8, etherType & 0xff}
}

// insideHeader returns what precedes a part in WireGuard: IPv6 between the addresses that two nodes have there.
func insideHeader(from, to netip.Addr, length int) []byte {
	start := []byte{0x60, 0, 0, 0, byte(length >> 8), byte(length), wellknown.RelayProtocol, wellknown.RelayHopLimit}
	return slices.Concat(start, from.AsSlice(), to.AsSlice())
}
