package dns

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	mdns "github.com/miekg/dns"
)

// tables is a compiled State. It is immutable.
type tables struct {
	// listen is State.Listen without duplicates.
	listen  []netip.AddrPort
	clients map[netip.Addr]*client
	zones   map[string]*zone
	// soa is the authority section of negative answers.
	soa []byte
	// hinfo is the answer to ANY queries (RFC 8482), and the additional record of empty answers.
	hinfo         []byte
	privateRanges []netip.Prefix
	// localhost and localhostPTR hold the records of localhost and of its addresses.
	localhost    *records
	localhostPTR []byte
}

type client struct {
	names     map[string]*records
	ownZones  []*zone
	zones     []*zone
	upstreams []netip.AddrPort
	inside    []netip.AddrPort
	options   UpstreamOptions
	// health is set if the client reaches upstreams by its own routes. Their failures then say nothing about other clients.
	health   *upstreamHealth
	decline  bool
	isolated bool
	private  string // see Client.Private
}

type zone struct {
	// source and ttl are what the other fields were compiled from.
	source  Zone
	ttl     uint32
	names   map[string]*records
	reverse map[netip.Addr][]byte
	// suffix is ".<network>".
	suffix []byte
}

// compile returns the tables for s. Answers have the given TTL.
func compile(s State, ttl time.Duration) *tables { return compileFrom(nil, s, ttl) }

// compileFrom is like compile, but reuses the parts of previous that did not change. previous may
// be nil.
func compileFrom(previous *tables, s State, ttl time.Duration) *tables {
	if previous == nil {
		previous = &tables{}
	}
	seconds := uint32(ttl / time.Second)
	t := &tables{
		clients:       make(map[netip.Addr]*client, len(s.Clients)),
		soa:           soa(seconds),
		hinfo:         newRR(mdns.TypeHINFO, seconds, []byte("\x07RFC8482\x00")),
		privateRanges: s.Ours,

		localhost: localhost(seconds), localhostPTR: localhostPTR(seconds),
	}
	for _, a := range s.Listen {
		if a = unmap(a); !slices.Contains(t.listen, a) {
			t.listen = append(t.listen, a)
		}
	}
	t.zones = make(map[string]*zone, len(s.Zones))
	for id, z := range s.Zones {
		t.zones[id] = compileZone(z, seconds, previous.zones[id])
	}
	for addr, c := range s.Clients {
		out := &client{names: make(map[string]*records, len(c.Names)), upstreams: s.Upstreams, options: s.UpstreamOptions, decline: c.Decline, isolated: c.Isolated}
		if out.private = c.Private; len(c.Upstreams) > 0 {
			out.upstreams, out.inside, out.options = c.Upstreams, c.Inside, UpstreamOptions{}
		}
		if before := previous.clients[addr.Unmap()]; len(out.inside) > 0 {
			out.health = cmp.Or(cmp.Or(before, &client{}).health, newUpstreamHealth())
		}
		for name, addrs := range c.Names {
			out.names[lowerString(name)] = compileAddrs(questionPointer(), addrs, seconds)
		}
		out.ownZones, out.zones = t.zonesOf(c.Own), t.zonesOf(c.Zones)
		t.clients[addr.Unmap()] = out
	}
	return t
}

func (t *tables) zonesOf(ids []string) []*zone {
	var out []*zone
	for _, id := range ids {
		if z := t.zones[id]; z != nil {
			out = append(out, z)
		}
	}
	return out
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }

// compileZone compiles a zone and reuses the records of previous that did not change. previous
// may be nil.
func compileZone(z Zone, ttl uint32, previous *zone) *zone {
	if previous == nil || previous.ttl != ttl || previous.source.Network != z.Network {
		previous = &zone{}
	}
	if sameMap(previous.source.Names, z.Names) && sameMap(previous.source.Reverse, z.Reverse) {
		return previous
	}
	out := &zone{
		source: z, ttl: ttl,
		names:   make(map[string]*records, len(z.Names)),
		reverse: make(map[netip.Addr][]byte, len(z.Reverse)),
		suffix:  append([]byte{'.'}, lower([]byte(z.Network))...),
	}
	for name, n := range z.Names {
		key := lowerString(name)
		if r := previous.names[key]; r != nil && unchanged(r.source, n) {
			out.names[key] = r
		} else {
			out.names[key] = compileName(out, n)
		}
	}
	for addr, name := range z.Reverse {
		if was, ok := previous.source.Reverse[addr]; ok && was == name {
			if r := previous.reverse[addr.Unmap()]; r != nil {
				out.reverse[addr.Unmap()] = r
			}
			continue
		}
		if target := wireName(name); target != nil { // names that are not valid in DNS get no PTR record
			out.reverse[addr.Unmap()] = newRR(mdns.TypePTR, ttl, target)
		}
	}
	return out
}

func compileName(z *zone, n Name) *records {
	r := compileAddrs(questionPointer(), n.Addrs, ttlSeconds(n.TTL, z.ttl))
	r.source = n
	if len(n.Targets) > 0 { // only records with targets depend on their zone, so others can be reused in later zones
		r.zone = z
	}
	return r
}

// unchanged reports whether the records of a name can be reused. Names with other records than
// addresses always differ, because such records may contain addresses of other names of the zone.
func unchanged(was, is Name) bool {
	return was.TTL == is.TTL && was.Fallback == is.Fallback && was.sameRecords(is) && is.onlyAddrs()
}

// sameMap reports whether a and b are the same map, not just equal ones.
func sameMap[K comparable, V any](a, b map[K]V) bool {
	return reflect.ValueOf(a).Pointer() == reflect.ValueOf(b).Pointer() && len(a) == len(b) && a != nil
}

// ttlSeconds converts a name's TTL to seconds.
func ttlSeconds(ttl time.Duration, defaultTTL uint32) uint32 {
	switch {
	case ttl == 0:
		return defaultTTL
	case ttl < 0:
		return 0
	}
	return uint32(min(ttl/time.Second, 1<<31-1)) // RFC 2181, 8
}

// lower converts ASCII letters to lower case, in place.
func lower(b []byte) []byte {
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c + 'a' - 'A'
		}
	}
	return b
}

func lowerString(s string) string {
	if strings.IndexFunc(s, func(r rune) bool { return 'A' <= r && r <= 'Z' }) < 0 {
		return s
	}
	return string(lower([]byte(s)))
}
