package probe

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"time"
)

// magic begins a message.
const magic = "meshd reaches "

// shape is the kind of packet that carries a message.
type shape byte

const (
	shapeSmall shape = iota
	// shapeFull is as large as the sender's route allows.
	shapeFull
	// shapeSized has the length of the message.
	shapeSized
	// shapeTCP is a TCP segment, see tcp.go.
	shapeTCP
	shapes
)

// role says whether a message needs a response.
type role byte

const (
	// roleNotice needs none.
	roleNotice role = iota
	roleRequest
	roleResponse
)

// message is the data of a packet.
type message struct {
	from netip.Addr
	// size is the size of the sender's full packets in bytes.
	size  int
	shape shape
	// to is read by send_probe in datapath/bpf/from_outside.h.
	to netip.Addr
	// withTCP says that the sender also sends TCP.
	withTCP bool
	role    role
	// exchange and serial identify a request.
	exchange, serial uint32
	// length is the size of a packet with shapeSized in bytes.
	length int
	// encrypts says that the sender encrypts all that it sends to the receiver.
	encrypts bool
	// held is the time from the arrival of the request in the kernel to its response.
	held time.Duration
}

// packetSize returns the size that the packet of a message must have, or zero for the smallest one.
func (m message) packetSize() int {
	switch m.shape {
	case shapeFull:
		return m.size
	case shapeSized:
		return min(m.length, m.size)
	default:
		return 0
	}
}

// appendTo appends the message to b, and zeros until b has a length.
func (m message) appendTo(b []byte, length int) []byte {
	from, to, withTCP := m.from.As16(), m.to.As16(), byte(0)
	if m.withTCP {
		withTCP = 1
	}
	b = append(append(b, magic...), from[:]...)
	b = append(binary.BigEndian.AppendUint32(b, uint32(m.size)), byte(m.shape))
	b = append(append(b, to[:]...), withTCP, byte(m.role))
	for _, number := range []uint32{m.exchange, m.serial, uint32(m.length)} {
		b = binary.BigEndian.AppendUint32(b, number)
	}
	encrypts := byte(0)
	if m.encrypts {
		encrypts = 1
	}
	b = binary.BigEndian.AppendUint64(append(b, encrypts), uint64(m.held))
	return append(b, make([]byte, max(0, length-len(b)))...)
}

func parseMessage(packet []byte) (m message, ok bool) {
	const length = 60
	b, ok := bytes.CutPrefix(packet, []byte(magic))
	if !ok || len(b) < length {
		return m, false
	}
	number := func(at int) uint32 { return binary.BigEndian.Uint32(b[at:]) }
	addr := func(at int) netip.Addr { return netip.AddrFrom16([16]byte(b[at:])).Unmap() }
	m = message{
		from: addr(0), size: int(number(16)), shape: shape(b[20]), to: addr(21),
		withTCP: b[37] == 1, role: role(b[38]), exchange: number(39), serial: number(43), length: int(number(47)),
		encrypts: b[51] == 1, held: time.Duration(binary.BigEndian.Uint64(b[52:])),
	}
	return m, m.shape < shapes
}
