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

// countsOffset is the offset of the numbers of answer, authority and additional records in the
// header (RFC 1035, 4.1.1).
const countsOffset = 6

// errRejected means that an upstream answered with a message that is not unpacked.
var errRejected = errors.New("answer rejected")

var errMalformedRecord = fmt.Errorf("%w: malformed record", errRejected)

// unpackQuery returns the question of a client's query and its EDNS options. All other records
// are ignored.
func unpackQuery(packet []byte) (*mdns.Msg, error) {
	var q query
	if q.parse(packet) != parsed {
		return nil, errors.New("no query")
	}
	bare := slices.Clone(packet[:q.end])
	clear(bare[countsOffset:headerSize])
	m := new(mdns.Msg)
	if err := m.Unpack(bare); err != nil {
		return nil, err
	}
	if q.edns {
		m.SetEdns0(uint16(q.udpSize), q.do)
	}
	return m, nil
}

// unpackAnswer unpacks an upstream's answer. It rejects answers that would use much memory.
func unpackAnswer(packet []byte) (*mdns.Msg, error) {
	records := 0
	for i := range 3 {
		records += int(binary.BigEndian.Uint16(packet[countsOffset+2*i:]))
	}
	if records > maxRecords {
		return nil, fmt.Errorf("%w:  %d records, more than %d", errRejected, records, maxRecords)
	}
	if n := binary.BigEndian.Uint16(packet[4:]); n != 1 {
		return nil, fmt.Errorf("%w:  %d questions", errRejected, n)
	}
	at := afterName(packet, headerSize) + 4 // skips type and class
	if at < headerSize || at > len(packet) {
		return nil, errMalformedRecord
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
			return nil, fmt.Errorf("%w:  HIP records are not supported, because they contain lists of names", errRejected)
		}
		at += fixed + int(binary.BigEndian.Uint16(packet[at+8:]))
	}
	return unpackWithin(packet, maxUnpacked)
}

// unpackWithin unpacks a message. It stops when the uncompressed size of the records exceeds most bytes.
func unpackWithin(packet []byte, most int) (*mdns.Msg, error) {
	at := afterName(packet, headerSize) + 4
	bare := slices.Clone(packet[:at])
	clear(bare[countsOffset:headerSize])
	m := new(mdns.Msg)
	if err := m.Unpack(bare); err != nil {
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
				return nil, fmt.Errorf("%w: its names are too long", errRejected)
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
