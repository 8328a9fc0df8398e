package dns

import (
	"encoding/binary"
	"net/netip"

	mdns "github.com/miekg/dns"
)

// records holds the resource records of a name in wire form. Their owner is a compression pointer
// to the question.
type records struct {
	// source is what the other fields were compiled from.
	source Name
	v4, v6 []byte
	// zone is the zone of source.Targets, or nil if there are none. SRV records are built for
	// each query, because a service may have many targets, and all its aliases share them.
	zone *zone
}

// srvRecord is an SRV record with the address records of its target for the additional section.
type srvRecord struct {
	record          []byte
	additional      []byte
	additionalCount int
}

func (r *records) empty() bool { return len(r.v4)+len(r.v6) == 0 && r.source.onlyAddrs() }

const (
	sizeA    = 12 + 4
	sizeAAAA = 12 + 16
	sizeSRV  = 12 + 6 // plus the name of the target
)

// srvRecord builds the record of a target. It returns false if the name is not valid in DNS. All
// targets have the same weight. It is not 0, because clients would then always choose the first
// (RFC 2782).
func (r *records) srvRecord(t Target) (srvRecord, bool) {
	const priority, weight = 0, 1
	name, z, ttl := t.Name, r.zone.source, ttlSeconds(r.source.TTL, r.zone.ttl)
	if z.Network != "" {
		name += "." + z.Network
	}
	wire := wireName(name)
	if wire == nil {
		return srvRecord{}, false
	}
	data := binary.BigEndian.AppendUint16(nil, priority)
	data = binary.BigEndian.AppendUint16(data, weight)
	data = binary.BigEndian.AppendUint16(data, t.Port)
	out := srvRecord{record: newRR(mdns.TypeSRV, ttl, append(data, wire...))}
	addrs := compileAddrs(wire, z.Names[lowerString(t.Name)].Addrs, ttl)
	extraLen := len(wire) - len(questionPointer()) // these records have the full name as owner, not a pointer
	out.additional = append(addrs.v4, addrs.v6...)
	out.additionalCount = len(addrs.v4)/(sizeA+extraLen) + len(addrs.v6)/(sizeAAAA+extraLen)
	return out, true
}

// wireName returns a name in wire form, or nil if it is not valid in DNS.
func wireName(name string) []byte {
	target := make([]byte, maxName+1)
	n, err := mdns.PackDomainName(mdns.Fqdn(name), target, 0, nil, false)
	if err != nil || n > maxName {
		return nil
	}
	return target[:n]
}

func compileAddrs(owner []byte, addrs []netip.Addr, ttl uint32) *records {
	r := &records{}
	for _, a := range addrs {
		if a = a.Unmap(); a.Is4() {
			r.v4 = appendRR(r.v4, owner, mdns.TypeA, ttl, a.AsSlice())
		} else if a.Is6() {
			r.v6 = appendRR(r.v6, owner, mdns.TypeAAAA, ttl, a.AsSlice())
		}
	}
	return r
}

// questionPointer returns a compression pointer to the name in the question, which is always at
// offset 12 (RFC 1035, 4.1.4).
func questionPointer() []byte { return []byte{0xc0, headerSize} }

// newRR returns a resource record of class IN for the name in the question.
func newRR(typ uint16, ttl uint32, data []byte) []byte {
	return appendRR(nil, questionPointer(), typ, ttl, data)
}

func appendRR(out, owner []byte, typ uint16, ttl uint32, data []byte) []byte {
	out = append(out, owner...)
	out = binary.BigEndian.AppendUint16(out, typ)
	out = binary.BigEndian.AppendUint16(out, mdns.ClassINET)
	out = binary.BigEndian.AppendUint32(out, ttl)
	out = binary.BigEndian.AppendUint16(out, uint16(len(data)))
	return append(out, data...)
}

// soa returns the SOA record of negative answers. Its minimum field limits how long they may be
// cached (RFC 2308). The queried name itself is used as the name of the zone.
func soa(ttl uint32) []byte {
	data := []byte{0xc0, headerSize, 0xc0, headerSize}
	for _, v := range []uint32{1, 3600, 600, 86400, ttl} { // serial, refresh, retry, expire, minimum
		data = binary.BigEndian.AppendUint32(data, v)
	}
	return newRR(mdns.TypeSOA, ttl, data)
}
