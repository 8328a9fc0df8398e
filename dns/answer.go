package dns

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"

	mdns "github.com/miekg/dns"
)

// meshd/plan/dns_records.go decides which addresses belong to a name.

// outcome is the result of looking up a query in the tables.
type outcome int

const (
	// drop means that no answer is sent.
	drop outcome = iota
	// send means that the answer is complete.
	send
	// forward means that the query goes to the client's upstreams, or to its next resolver.
	forward
)

// answer parses a packet into q and answers it from the tables if possible. The answer is written
// to out[:0]. No memory is allocated if out is large enough.
func (t *tables) answer(q *query, out, packet []byte, from netip.Addr, tcp bool) ([]byte, *client, outcome) {
	switch q.parse(packet) {
	case ignored:
		return nil, nil, drop
	case malformed:
		q.end, q.edns = 0, false
		return q.reply(out, mdns.RcodeFormatError), nil, send
	case unsupported:
		q.end, q.edns = 0, false
		out = q.reply(out, mdns.RcodeNotImplemented)
		out[2] |= packet[2] & opcodeMask
		return out, nil, send
	case parsed:
	}
	c := t.clients[from]
	internet := q.class == mdns.ClassINET || q.class == mdns.ClassANY
	if c == nil || !internet && !c.forwards() {
		return q.errorReply(out, mdns.RcodeRefused), c, send
	}
	if q.ednsVersion != 0 {
		return q.errorReply(out, mdns.RcodeBadVers), c, send
	}
	if internet && !q.dotInLabel {
		if out, ok := t.answerLocal(q, out, c, tcp); ok {
			return out, c, send
		}
	}
	if c.decline {
		return nil, c, forward
	}
	if c.isolated {
		return q.errorReply(out, mdns.RcodeServerFailure), c, send
	}
	if len(c.upstreams) == 0 { // without upstreams, the name may still exist elsewhere
		return q.errorReply(out, mdns.RcodeServerFailure), c, send
	}
	return nil, c, forward
}

// forwards reports whether the client has upstreams that it may use.
func (c *client) forwards() bool { return !c.isolated && len(c.upstreams) > 0 }

// mayBePublic reports whether upstreams are asked although a zone has the name. Mail servers and proxies often have a public name as their
// alias or host name, and still need its other records, as for SPF and for certificates.
func mayBePublic(q *query) bool {
	switch q.qtype {
	case mdns.TypeA, mdns.TypeAAAA, mdns.TypeSRV, mdns.TypeMX, mdns.TypeANY:
		return false
	}
	return bytes.IndexByte(q.name, '.') >= 0
}

// answerLocal answers names that are never forwarded. It returns false for other names.
func (t *tables) answerLocal(q *query, out []byte, c *client, tcp bool) ([]byte, bool) {
	if isLocalhost(q.name) {
		return t.answerName(q, out, t.localhost, tcp), true
	}
	if r := c.find(q.name); r != nil && (!mayBePublic(q) || !c.forwards() || c.private != "") {
		return t.answerName(q, out, r, tcp), true
	}
	if c.private != "" && bytes.HasSuffix(q.name, []byte(c.private)) {
		return t.answerNXDOMAIN(q, out), true
	}
	addr, ok := reverseAddr(q.name)
	if !ok {
		return nil, false
	}
	if r := c.pointer(addr); r != nil {
		return t.answerPTR(q, out, r, tcp), true
	}
	if isLocalhostAddr(addr) {
		return t.answerPTR(q, out, t.localhostPTR, tcp), true
	}
	if t.isPrivate(addr) {
		return t.answerNXDOMAIN(q, out), true
	}
	return nil, false
}

func (t *tables) answerName(q *query, out []byte, r *records, tcp bool) []byte {
	out = q.reply(out, mdns.RcodeSuccess)
	out[2] |= flagAA
	count, full := 0, true
	switch q.qtype {
	case mdns.TypeA:
		q.random = len(r.v4) > sizeA
		out, count, full = rotate(out, r.v4, sizeA, q.maxSize(tcp))
	case mdns.TypeAAAA:
		q.random = len(r.v6) > sizeAAAA
		out, count, full = rotate(out, r.v6, sizeAAAA, q.maxSize(tcp))
	case mdns.TypeSRV:
		q.random = len(r.source.Targets) > 1
		return t.answerSRV(q, out, r, tcp)
	case mdns.TypeANY:
		out, count = append(out, t.hinfo...), 1
	}
	if !full {
		out[2] |= flagTC
	}
	return t.finish(q, out, count)
}

// answerSRV returns SRV records, starting with a random one, as many as fit. It adds the
// addresses of their targets if there is space. Missing addresses do not count as truncation (RFC
// 2181, 9).
func (t *tables) answerSRV(q *query, out []byte, r *records, tcp bool) []byte {
	all, room := r.source.Targets, q.maxSize(tcp)
	if len(all) == 0 {
		return t.finish(q, out, 0)
	}
	most := room/(sizeSRV+1) + 1 // more than fit; also limits the loop over targets with invalid names
	start := rand.IntN(len(all))
	var given []srvRecord
	for i := range min(len(all), most) {
		next, ok := r.srvRecord(all[(start+i)%len(all)])
		if !ok {
			continue
		}
		if len(out)+len(next.record) > room {
			out[2] |= flagTC
			break
		}
		out, given = append(out, next.record...), append(given, next)
	}
	extras := 0
	for _, next := range given {
		if out[2]&flagTC != 0 || len(out)+len(next.additional) > room {
			break
		}
		out, extras = append(out, next.additional...), extras+next.additionalCount
	}
	binary.BigEndian.PutUint16(out[10:], uint16(extras))
	return t.finish(q, out, len(given))
}

func (t *tables) answerPTR(q *query, out, r []byte, tcp bool) []byte {
	out = q.reply(out, mdns.RcodeSuccess)
	out[2] |= flagAA
	switch q.qtype {
	case mdns.TypePTR:
	case mdns.TypeANY:
		return t.finish(q, append(out, t.hinfo...), 1)
	default:
		return t.finish(q, out, 0)
	}
	if len(out)+len(r) > q.maxSize(tcp) {
		out[2] |= flagTC
		return q.finish(out, mdns.RcodeSuccess)
	}
	return t.finish(q, append(out, r...), 1)
}

// finish writes the number of answers. An empty answer gets an SOA record, which says how long it
// may be cached.
//
// c-ares ignores that record. It takes the lowest TTL of all others, or an hour, so the answer also gets an additional HINFO record. An NS
// record beside the SOA would do too, but some resolvers take that for a referral (RFC 2308, 2.2.1).
func (t *tables) finish(q *query, out []byte, count int) []byte {
	binary.BigEndian.PutUint16(out[6:], uint16(count))
	if count == 0 && out[2]&flagTC == 0 {
		out[9], out[11] = 1, 1
		out = append(append(out, t.soa...), t.hinfo...)
	}
	return q.finish(out, mdns.RcodeSuccess)
}

// rotate appends records of equal size, starting with a random one, as many as fit. Clients that
// use the first record are thus distributed evenly.
func rotate(out, rrs []byte, size, room int) (_ []byte, count int, full bool) {
	n := len(rrs) / size
	if n == 0 {
		return out, 0, true
	}
	start := 0
	if n > 1 {
		start = rand.IntN(n) * size
	}
	fit := min(n, max(room-len(out), 0)/size)
	first := min(fit*size, len(rrs)-start)
	out = append(out, rrs[start:start+first]...)
	out = append(out, rrs[:fit*size-first]...)
	return out, fit, fit == n
}
