package probe

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// TCP leaves its checksum to the network card. Some cards, such as VMware's vmxnet3, get that wrong inside a tunnel, while all other
// packets arrive. This file has a probe that asks the same of the card.

const (
	tcpHeader = 20
	// tcpChecksum is the offset of the checksum in that header.
	tcpChecksum = 16
	// tcpSource is the source address of a segment.
	tcpSource = 192<<24 | 2<<8 | 1
)

// tcpFrame returns a message in a TCP segment, between two addresses for documentation (RFC 5737). A struct virtio_net_hdr precedes it,
// which asks for the checksum. send_probe in datapath/bpf/from_outside.h gives the frame the EtherType of IPv4.
func tcpFrame(m message) []byte {
	data := m.appendTo(nil, 0)
	ip := []byte{0x45, 0, 0, byte(ip4Header + tcpHeader + len(data)), 0, 0, 0x40, 0, 64, unix.IPPROTO_TCP, 0, 0, 192, 0, 2, 1, 192, 0, 2, 2}
	binary.BigEndian.PutUint16(ip[10:], ^sum(ip))
	tcp := []byte{0, 9, 0, 9, 12: tcpHeader / 4 << 4, 13: 0x18, 14: 1, tcpHeader - 1: 0} // the port "discard", with ACK and PSH
	binary.BigEndian.PutUint16(tcp[tcpChecksum:], sum(pseudoHeader(ip, len(tcp)+len(data))))
	offload := []byte{unix.VIRTIO_NET_HDR_F_NEEDS_CSUM, 5: 0}
	offload = binary.NativeEndian.AppendUint16(binary.NativeEndian.AppendUint16(offload, etherHeader+ip4Header), tcpChecksum)
	return slices.Concat(offload, probeHeader(), ip, tcp, data)
}

func (t tap) carriesTCP() bool { return t.source == tcpSource }

// isIntactTCP reports whether the segment in a packet has the right checksum.
func isIntactTCP(p received) bool {
	segment := p.data[ip4Header:]
	return p.trusted || sum(slices.Concat(pseudoHeader(p.data, len(segment)), segment)) == 0xffff
}

// pseudoHeader returns what the checksum of TCP covers of an IPv4 header (RFC 9293, 3.1).
func pseudoHeader(ip []byte, length int) []byte {
	return binary.BigEndian.AppendUint16(slices.Concat(ip[12:ip4Header], []byte{0, unix.IPPROTO_TCP}), uint16(length))
}

// sum returns the one's complement sum of RFC 1071.
func sum(b []byte) uint16 {
	total := uint32(0)
	for i, v := range b {
		total += uint32(v) << (8 - 8*(i%2))
		total = total&0xffff + total>>16
	}
	return uint16(total)
}
