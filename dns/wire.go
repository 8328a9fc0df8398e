package dns

import (
	"encoding/binary"

	mdns "github.com/miekg/dns"
)

const (
	headerSize = 12
	// maxName is the maximum length of a name in wire form (RFC 1035, 2.3.4).
	maxName = 255
	// plainSize is the maximum size of a UDP answer to clients without EDNS (RFC 1035, 4.2.1).
	plainSize = 512
	// ednsSize is the size of UDP messages that the resolver offers to receive. Messages of this size are not fragmented.
	ednsSize = 1232
	// maxDatagram is the most that a UDP datagram can carry over IPv4. Up to that, clients get the size that they offer: fragments are
	// not lost within a node, and some clients never ask again over TCP.
	maxDatagram = 65507
	// maxExtra limits the records after the question of a query.
	maxExtra = 8
)

// Flags in the third and fourth byte of the header.
const (
	flagQR     = 0x80
	flagAA     = 0x04
	flagTC     = 0x02
	flagRD     = 0x01
	flagRA     = 0x80
	flagCD     = 0x10
	opcodeMask = 0x78
)

// query is a parsed query. It refers to the packet and can be reused.
type query struct {
	packet []byte
	// end is the offset after the question.
	end int
	// name is in lower case, without a trailing dot. It is stored in buf.
	name []byte
	buf  [maxName]byte
	// dotInLabel is set if a label contains a dot. Such a name is in no zone.
	dotInLabel  bool
	qtype       uint16
	class       uint16
	edns, do    bool
	ednsVersion byte
	udpSize     int
	// options are those of EDNS, in wire form.
	options []byte
	// random is set if the next answer to the same query may have another order.
	random bool
}

// parseResult is the result of parsing a packet.
type parseResult int

const (
	parsed parseResult = iota
	// ignored packets are not queries, or are too short to answer.
	ignored
	malformed
	unsupported
)

// parse parses a query (RFC 1035, 4.1).
func (q *query) parse(p []byte) parseResult {
	q.packet, q.end, q.name = p, 0, q.buf[:0]
	q.dotInLabel, q.edns, q.do, q.ednsVersion, q.udpSize, q.random = false, false, false, 0, plainSize, false
	if len(p) < headerSize || p[2]&flagQR != 0 {
		return ignored
	}
	if p[2]&opcodeMask != 0 {
		return unsupported
	}
	if binary.BigEndian.Uint16(p[4:]) != 1 {
		return malformed
	}
	i := q.parseName()
	if i < 0 || i+4 > len(p) {
		return malformed
	}
	q.qtype, q.class = binary.BigEndian.Uint16(p[i:]), binary.BigEndian.Uint16(p[i+2:])
	q.end = i + 4
	before := int(binary.BigEndian.Uint16(p[6:])) + int(binary.BigEndian.Uint16(p[8:]))
	extra := before + int(binary.BigEndian.Uint16(p[10:]))
	if extra > maxExtra {
		return malformed
	}
	i = q.end
	for k := range extra {
		if i = q.parseExtra(i, k >= before); i < 0 {
			return malformed
		}
	}
	return parsed
}

// parseName parses the name in the question. It returns the offset after it, or -1 if the name is
// malformed.
func (q *query) parseName() int {
	p, i := q.packet, headerSize
	for {
		if i >= len(p) || p[i] > 63 { // the first name cannot contain a compression pointer
			return -1
		}
		n := int(p[i])
		i++
		if n == 0 {
			return i
		}
		if i+n > len(p) || i+n-headerSize >= maxName {
			return -1
		}
		if len(q.name) > 0 {
			q.name = append(q.name, '.')
		}
		for _, c := range p[i : i+n] {
			q.dotInLabel = q.dotInLabel || c == '.'
			q.name = append(q.name, c)
		}
		i += n
		lower(q.name[len(q.name)-n:])
	}
}

// parseExtra parses the record at i. It returns the offset after it, or -1 if the record is
// malformed.
func (q *query) parseExtra(i int, additional bool) int {
	p, start := q.packet, i
	if i = afterName(p, i); i < 0 || i+10 > len(p) {
		return -1
	}
	end := i + 10 + int(binary.BigEndian.Uint16(p[i+8:]))
	if end > len(p) {
		return -1
	}
	if binary.BigEndian.Uint16(p[i:]) != mdns.TypeOPT {
		return end
	}
	if q.edns || !additional || i != start+1 { // only one OPT record, owned by the root (RFC 6891, 6.1)
		return -1
	}
	for at := i + 10; at < end; { // each option has a code, a length and data
		if at+4 > end {
			return -1
		}
		if at += 4 + int(binary.BigEndian.Uint16(p[at+2:])); at > end {
			return -1
		}
	}
	q.edns, q.ednsVersion, q.do = true, p[i+5], p[i+6]&0x80 != 0
	q.options = p[i+10 : end]
	q.udpSize = min(max(int(binary.BigEndian.Uint16(p[i+2:])), plainSize), maxDatagram)
	return end
}

// optSize is the size of the OPT record in answers.
const optSize = 11

// reply starts an answer with the header and a copy of the question.
func (q *query) reply(out []byte, rcode int) []byte {
	p := q.packet
	out = append(out[:0], p[0], p[1], flagQR|p[2]&flagRD, flagRA|p[3]&flagCD|byte(rcode&0xf), 0, 0, 0, 0, 0, 0, 0, 0)
	if q.end > 0 {
		out[5] = 1
		out = append(out, p[headerSize:q.end]...)
	}
	return out
}

// finish completes an answer. It adds an OPT record if the query had one.
func (q *query) finish(out []byte, rcode int) []byte {
	if !q.edns {
		return out
	}
	binary.BigEndian.PutUint16(out[10:], binary.BigEndian.Uint16(out[10:])+1)
	var do byte
	if q.do {
		do = 0x80
	}
	return append(out, 0, 0, byte(mdns.TypeOPT), ednsSize>>8, ednsSize&0xff, byte(rcode>>4), 0, do, 0, 0, 0)
}

// errorReply returns an answer without records.
func (q *query) errorReply(out []byte, rcode int) []byte {
	return q.finish(q.reply(out, rcode), rcode)
}

// maxSize returns the maximum size of an answer without the OPT record.
func (q *query) maxSize(tcp bool) int {
	n := q.udpSize
	if tcp {
		n = 1<<16 - 1
	}
	if q.edns {
		n -= optSize
	}
	return n
}
