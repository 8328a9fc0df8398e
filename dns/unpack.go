package dns

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	mdns "github.com/miekg/dns"
)

// Received messages are unpacked only if the result is small. Names in them may be compressed: a
// pointer of two bytes can stand for a thousand characters.

// maxRecords limits the records in an upstream's answer.
const maxRecords = 1024

// maxUnpacked is the size in bytes that the records of an upstream's answer may have without compression.
const maxUnpacked = 256 << 10

// maxOptions is the size in bytes up to which the EDNS options of a query are forwarded.
const maxOptions = 512

// countsOffset is the offset of the numbers of answer, authority and additional records in the
// header (RFC 1035, 4.1.1).
const countsOffset = 6

// errRejected means that an upstream answered with a message that is not unpacked.
var errRejected = errors.New("answer rejected")

// errComplex means that the message is valid as far as we know, but would take much memory.
var errComplex = fmt.Errorf("%w: too complex", errRejected)

// verbatim is the error for an answer that is too complex. The client gets it as it is, and it is not cached.
type verbatim struct{ packet []byte }

func (*verbatim) Error() string { return errComplex.Error() }
func (*verbatim) Unwrap() error { return errComplex }

func hasVerbatim(err error) bool {
	_, ok := errors.AsType[*verbatim](err)
	return ok
}

// replyTo returns the answer for a client's query, of at most size bytes.
func (v *verbatim) replyTo(query []byte, size int) []byte {
	out, end := slices.Clone(v.packet), afterName(query, headerSize)+4
	copy(out, query[:2])
	if afterName(out, headerSize)+4 == end {
		copy(out[headerSize:], query[headerSize:end]) // with the case of its letters
	}
	if len(out) > size {
		out = out[:afterName(out, headerSize)+4]
		out[2] |= flagTC
		clear(out[countsOffset:headerSize])
	}
	return out
}

var errMalformedRecord = fmt.Errorf("%w: malformed record", errRejected)

// unpackQuery returns the question of a client's query and its EDNS options. All other records
// are ignored.
func unpackQuery(packet []byte) (*mdns.Msg, error) {
	var q query
	if q.parse(packet) != parsed {
		return nil, errors.New("no query")
	}
	m, err := unpackHeader(packet)
	if err != nil || !q.edns {
		return m, err
	}
	opt := m.SetEdns0(uint16(q.udpSize), q.do).IsEdns0()
	for rest := q.options; len(rest) > 0 && len(q.options) <= maxOptions; {
		code, end := binary.BigEndian.Uint16(rest), 4+int(binary.BigEndian.Uint16(rest[2:]))
		opt.Option, rest = append(opt.Option, &mdns.EDNS0_LOCAL{Code: code, Data: rest[4:end]}), rest[end:]
	}
	return m, nil
}

// unpackHeader unpacks the header and the question of a message, whose length the caller has checked.
func unpackHeader(packet []byte) (*mdns.Msg, error) {
	bare := slices.Clone(packet[:afterName(packet, headerSize)+4])
	clear(bare[countsOffset:headerSize])
	m := new(mdns.Msg)
	if err := m.Unpack(bare); err != nil {
		return nil, err
	}
	return m, nil
}

// unpackAnswer unpacks an upstream's answer. It rejects answers that would use much memory.
func unpackAnswer(packet []byte) (*mdns.Msg, error) {
	records := 0
	for i := range 3 {
		records += int(binary.BigEndian.Uint16(packet[countsOffset+2*i:]))
	}
	if n := binary.BigEndian.Uint16(packet[4:]); n != 1 {
		return nil, fmt.Errorf("%w:  %d questions", errRejected, n)
	}
	at := afterName(packet, headerSize) + 4 // skips type and class
	if at < headerSize || at > len(packet) {
		return nil, errMalformedRecord
	}
	if records > maxRecords {
		return nil, fmt.Errorf("%w: %d records, more than %d", errComplex, records, maxRecords)
	}
	for range records {
		if at == len(packet) {
			break // truncated, and the counts in the header are those of the full answer
		}
		const fixed = 10 // type, class, TTL and length of the data
		if at = afterName(packet, at); at < 0 || at+fixed > len(packet) {
			return nil, errMalformedRecord
		}
		if binary.BigEndian.Uint16(packet[at:]) == mdns.TypeHIP {
			return nil, fmt.Errorf("%w: HIP records contain lists of names", errComplex)
		}
		at += fixed + int(binary.BigEndian.Uint16(packet[at+8:]))
	}
	return unpackWithin(packet, maxUnpacked)
}

// unpackWithin unpacks a message. It stops when the uncompressed size of the records exceeds most bytes.
func unpackWithin(packet []byte, most int) (*mdns.Msg, error) {
	at := afterName(packet, headerSize) + 4
	m, err := unpackHeader(packet)
	if err != nil {
		return nil, err
	}
	for i, section := range []*[]mdns.RR{&m.Answer, &m.Ns, &m.Extra} {
		for range binary.BigEndian.Uint16(packet[countsOffset+2*i:]) {
			if at == len(packet) {
				break
			}
			rr, next, err := mdns.UnpackRR(packet, at)
			if err != nil {
				return nil, err
			}
			if most -= mdns.Len(rr); most < 0 {
				return nil, fmt.Errorf("%w: its names are too long", errComplex)
			}
			*section, at = append(*section, rr), next
		}
	}
	if opt := m.IsEdns0(); opt != nil {
		m.Rcode |= opt.ExtendedRcode()
	}
	return m, nil
}

// afterName returns the offset after the name at i, or -1 if the name is malformed.
func afterName(p []byte, i int) int {
	for i < len(p) {
		switch n := int(p[i]); {
		case n == 0:
			return i + 1
		case n >= 0xc0: // compression pointer
			return i + 2
		case n > 63:
			return -1
		default:
			i += 1 + n
		}
	}
	return -1
}
