package multicast

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/policy"
)

// Lengths of headers in bytes, and numbers in them.
const (
	ip4Header, ip6Header, fragmentHeader, udpHeader = 20, 40, 8, 8
	protocolOSPF, protocolVRRP                      = 89, 112
	echoRequest4, echoRequest6                      = 8, 128
)

// datagram identifies the fragments of one packet of a sender.
type datagram struct {
	to       netip.Addr
	protocol uint8
	id       uint32
}

// packet is an IP packet, or a fragment of one.
type packet struct {
	datagram
	from netip.Addr
	// data is the whole packet, and payload its part after the headers of IP.
	data, payload []byte
	// later says that it is a fragment other than the first, and more that another one follows.
	later, more bool
	// port is the destination port of UDP, or zero.
	port uint16
}

// parse reports whether the relay carries a packet. It carries UDP, echo requests, VRRP and OSPF, without options or extension headers.
// That excludes router advertisements, redirects and all else that would configure the receiver.
func parse(b []byte) (p packet, ok bool) {
	switch {
	case len(b) >= ip4Header && b[0] == 0x45:
		ok = p.parse4(b)
	case len(b) >= ip6Header && b[0]>>4 == 6:
		ok = p.parse6(b)
	}
	ok = ok && (p.later || p.parseTransport())
	return p, ok
}

func (p *packet) parse4(b []byte) bool {
	length, fragment := int(binary.BigEndian.Uint16(b[2:])), binary.BigEndian.Uint16(b[6:])
	if length < ip4Header || length > len(b) {
		return false
	}
	p.data, p.payload, p.protocol = b[:length], b[ip4Header:length], b[9]
	p.from, p.to = netip.AddrFrom4([4]byte(b[12:])), netip.AddrFrom4([4]byte(b[16:]))
	p.id, p.later, p.more = uint32(binary.BigEndian.Uint16(b[4:])), fragment&0x1fff != 0, fragment&0x2000 != 0
	return true
}

func (p *packet) parse6(b []byte) bool {
	length := ip6Header + int(binary.BigEndian.Uint16(b[4:]))
	if length > len(b) {
		return false
	}
	p.data, p.payload, p.protocol = b[:length], b[ip6Header:length], b[6]
	p.from, p.to = netip.AddrFrom16([16]byte(b[8:])), netip.AddrFrom16([16]byte(b[24:]))
	if h := p.payload; p.protocol == unix.IPPROTO_FRAGMENT && len(h) >= fragmentHeader {
		fragment := binary.BigEndian.Uint16(h[2:])
		p.payload, p.protocol = h[fragmentHeader:], h[0]
		p.id, p.later, p.more = binary.BigEndian.Uint32(h[4:]), fragment>>3 != 0, fragment&1 != 0
	}
	return !p.from.Is4In6()
}

func (p *packet) parseTransport() bool {
	if len(p.payload) < max(udpHeader, p.checksumAt()+2) {
		return false
	}
	switch p.protocol {
	case unix.IPPROTO_UDP:
		p.port = binary.BigEndian.Uint16(p.payload[2:])
		return true
	case unix.IPPROTO_ICMP:
		return p.to.Is4() && p.payload[0] == echoRequest4
	case unix.IPPROTO_ICMPV6:
		return p.to.Is6() && p.payload[0] == echoRequest6
	}
	return p.protocol == protocolVRRP || p.protocol == protocolOSPF
}

// checksumAt returns the offset of the checksum in the payload.
func (p *packet) checksumAt() int {
	switch p.protocol {
	case unix.IPPROTO_UDP, protocolVRRP:
		return 6
	case protocolOSPF:
		return 12
	}
	return 2
}

// policyProtocol returns the protocol as rules name it.
func (p *packet) policyProtocol() policy.Protocol {
	if p.protocol == unix.IPPROTO_ICMPV6 {
		return policy.ICMP
	}
	return policy.Protocol(p.protocol)
}

// setSource replaces the source address of an IPv6 packet, and updates the checksum (RFC 1624).
func (p *packet) setSource(a netip.Addr) {
	field := p.data[8:24]
	removed := ^sum(0, field)
	copy(field, a.AsSlice())
	if p.from = a; !p.later {
		p.setChecksum(sum(uint32(^binary.BigEndian.Uint16(p.payload[p.checksumAt():]))+uint32(removed), field))
	}
}

// completeChecksum computes the checksum that the sender's kernel has left to the device. That is only the case for unfragmented UDP.
func (p *packet) completeChecksum() {
	if p.protocol == unix.IPPROTO_UDP && !p.later && !p.more {
		at := p.checksumAt()
		p.setChecksum(sum(uint32(unix.IPPROTO_UDP+len(p.payload)), p.from.AsSlice(), p.to.AsSlice(), p.payload[:at], p.payload[at+2:]))
	}
}

func (p *packet) setChecksum(total uint16) {
	if total == 0xffff && p.protocol == unix.IPPROTO_UDP { // zero would mean that there is none
		total = 0
	}
	binary.BigEndian.PutUint16(p.payload[p.checksumAt():], ^total)
}

// sum returns the ones' complement sum (RFC 1071). Only the last part may have an odd length.
func sum(total uint32, parts ...[]byte) uint16 {
	for _, b := range parts {
		for ; len(b) > 1; b = b[2:] {
			total += uint32(binary.BigEndian.Uint16(b))
		}
		if len(b) == 1 {
			total += uint32(b[0]) << 8
		}
	}
	for total > 0xffff {
		total = total>>16 + total&0xffff
	}
	return uint16(total)
}

// fragments remembers the ports of a sender's last fragmented packets, which policy needs for the later fragments.
type fragments struct {
	last [16]firstFragment
	next int
}

type firstFragment struct {
	datagram
	port uint16
}

// follow gives a later fragment its port. It returns false if the first one has not passed.
func (f *fragments) follow(p *packet) bool {
	if !p.later && !p.more {
		return true
	}
	for i := range f.last {
		if first := &f.last[i]; first.datagram == p.datagram {
			if !p.later {
				first.port = p.port
			}
			p.port = first.port
			return true
		}
	}
	if !p.later {
		f.last[f.next], f.next = firstFragment{p.datagram, p.port}, (f.next+1)%len(f.last)
	}
	return !p.later
}
