package ebpf

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/policy"
)

const fin, syn, rst, ack = 1, 2, 4, 16

// packet goes from the source of its Connection to the destination. With ICMP it is an echo request, unless reply or quote is set.
type packet struct {
	policy.Connection
	flags    byte
	seq, ack uint32
	reply    bool
	quote    *packet
	// A packet with an id is a fragment.
	id, offset uint16
	// options is the number of IPv6 extension headers, or of words with IPv4 options.
	options int
	// padding is the number of bytes at the end that the length in the IP header leaves out.
	padding int
	// device is where the packet has entered the node, or zero for one of its processes.
	device uint32
}

func (p packet) back() packet {
	p.Source, p.Destination, p.Inbound, p.reply = p.Destination, p.Source, !p.Inbound, !p.reply
	return p
}

func (p packet) tcp(flags byte, seq, ack uint32) packet {
	p.flags, p.seq, p.ack = flags, seq, ack
	return p
}

func (p packet) fromPort(port int) packet {
	p.Source = netip.AddrPortFrom(p.Source.Addr(), uint16(port))
	return p
}

func (p packet) fragment(id, offset uint16) packet {
	p.id, p.offset = id, offset
	return p
}

// failure returns an ICMP error about the packet.
func (p packet) failure(from netip.Addr) packet {
	e := p.back()
	e.Protocol, e.quote, e.Source = policy.ICMP, &p, netip.AddrPortFrom(from, 0)
	return e
}

func words(values ...uint16) (b []byte) {
	for _, v := range values {
		b = binary.BigEndian.AppendUint16(b, v)
	}
	return b
}

func (p packet) transport() []byte {
	unreachable, request, reply := uint16(3), uint16(8), uint16(0)
	if p.Source.Addr().Is6() {
		unreachable, request, reply = 1, 128, 129
	}
	switch from, to := p.Source.Port(), p.Destination.Port(); {
	case p.offset != 0:
		return make([]byte, 24)
	case p.Protocol != policy.ICMP:
		return words(from, to, 0, uint16(p.seq), 0, uint16(p.ack), 5<<12|uint16(p.flags), 0, 0, 0)
	case p.quote != nil:
		return append(words(unreachable<<8, 0, 0, 0), p.quote.frame()[14:]...)
	case p.reply:
		return words(reply<<8, 0, to, 0)
	default:
		return words(request<<8, 0, from, 0)
	}
}

func (p packet) frame() []byte {
	macs, addrs := make([]byte, 12), slices.Concat(p.Source.Addr().AsSlice(), p.Destination.Addr().AsSlice())
	body, next, more := p.transport(), uint16(p.Protocol), min(p.id, 1)
	if p.Source.Addr().Is4() {
		body = append(make([]byte, 4*p.options), body...)
		header := words(unix.ETH_P_IP, uint16(0x45+p.options)<<8, uint16(20+len(body)-p.padding), p.id, more<<13|p.offset, 64<<8|next, 0)
		return slices.Concat(macs, header, addrs, body)
	}
	if p.Protocol == policy.ICMP {
		next = unix.IPPROTO_ICMPV6
	}
	if p.id != 0 {
		body, next = append(words(next<<8, p.offset<<3|more, 0, p.id), body...), unix.IPPROTO_FRAGMENT
	}
	for range p.options {
		body, next = append(words(next<<8, 0, 0, 0), body...), unix.IPPROTO_DSTOPTS
	}
	return slices.Concat(macs, words(unix.ETH_P_IPV6, 6<<12, 0, uint16(len(body)-p.padding), next<<8|64), addrs, body)
}
