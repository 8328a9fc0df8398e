package dns

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	mdns "github.com/miekg/dns"
)

// Limits for the lifetime of cached answers, whatever their TTL.
const (
	maxPositive = time.Hour
	maxNegative = 5 * time.Minute
	// maxStale is how long an expired answer may be used if no upstream answers.
	maxStale = 24 * time.Hour
	// staleTTL is the TTL of expired answers, in seconds (RFC 8767, 4).
	staleTTL = 30
	// staleRetryDelay is the time until upstreams are queried again for an expired answer that
	// they failed to renew.
	staleRetryDelay = 5 * time.Second
	// failureTTL is how long a failure is cached (RFC 9520, 3.2: at least a second).
	failureTTL = time.Second
)

// cacheKey identifies an upstream answer.
type cacheKey struct {
	name           string // in lower case
	qtype, class   uint16
	do, cd, ad, rd bool
	options        string
	upstreams      string
	// inside is the client, if the upstreams are asked from its network namespace.
	inside netip.Addr
}

// The size of the cache is counted in slots of slotSize bytes. Answers are measured without
// compression, because that is their size in memory. Answers of more than maxSlots slots are not
// cached: over TCP, an answer may have thousands of records.
const slotSize, maxSlots = 1024, 64

// cache holds answers of upstreams. It keeps expired answers for a while, for the case that no
// upstream answers. When it is full, it evicts entries of the client that uses most of it, so
// that many names of one client do not displace those of others. Of a few random entries it
// evicts the one that expires first.
type cache struct {
	size    int
	mu      sync.Mutex
	entries map[cacheKey]cacheEntry
	// slots is the total of all entries, at most size.
	slots int
	// byClient maps each client to the entries that it was the first to query.
	byClient map[netip.Addr]*clientEntries
}

// clientEntries lists the cache entries of one client.
type clientEntries struct {
	keys  map[cacheKey]struct{}
	slots int
}

// cacheEntry is an answer, or a failure if msg is nil.
type cacheEntry struct {
	owner   netip.Addr
	slots   int
	msg     *mdns.Msg // immutable
	stored  time.Time
	expires time.Time
	// retryAt is when upstreams may be queried again after they failed to renew the answer.
	retryAt time.Time
}

// cacheState describes what the cache has for a key.
type cacheState int

const (
	cacheMiss cacheState = iota
	fresh
	// expired answers are used only if they cannot be renewed.
	expired
	// staleNoRetry means that an expired answer could not be renewed a moment ago.
	staleNoRetry
	// recentFailure means that upstreams failed a moment ago and there is no expired answer.
	recentFailure
)

func newCache(size int) *cache {
	return &cache{size: size, entries: map[cacheKey]cacheEntry{}, byClient: map[netip.Addr]*clientEntries{}}
}

// removeAfter returns when the entry becomes useless.
func (r cacheEntry) removeAfter() time.Time {
	if r.msg == nil {
		return r.expires
	}
	return r.expires.Add(maxStale)
}

// get returns a copy of the answer with its remaining TTL.
func (c *cache) get(k cacheKey, now time.Time) (*mdns.Msg, cacheState) {
	c.mu.Lock()
	entry, ok := c.entries[k]
	if ok && !now.Before(entry.removeAfter()) {
		c.remove(k)
		ok = false
	}
	c.mu.Unlock()
	switch {
	case !ok:
		return nil, cacheMiss
	case entry.msg == nil:
		return nil, recentFailure
	case now.Before(entry.expires):
		age := uint32(max(now.Sub(entry.stored), 0) / time.Second)
		return copyWithTTL(entry.msg, func(ttl uint32) uint32 { return ttl - min(ttl, age) }), fresh
	}
	m := copyWithTTL(entry.msg, func(uint32) uint32 { return staleTTL })
	if now.Before(entry.retryAt) {
		return m, staleNoRetry
	}
	return m, expired
}

func copyWithTTL(m *mdns.Msg, ttl func(uint32) uint32) *mdns.Msg {
	m = m.Copy()
	for _, section := range [][]mdns.RR{m.Answer, m.Ns, m.Extra} {
		for _, rr := range section {
			if h := rr.Header(); h.Rrtype != mdns.TypeOPT {
				h.Ttl = ttl(h.Ttl)
			}
		}
	}
	return m
}

// put stores an answer to a query of owner.
func (c *cache) put(k cacheKey, m *mdns.Msg, owner netip.Addr, now time.Time) {
	ttl, slots := lifetime(m), 1+m.Len()/slotSize
	c.mu.Lock()
	defer c.mu.Unlock()
	if ttl <= 0 || slots > maxSlots {
		c.remove(k) // also removes an older answer
		return
	}
	c.store(k, cacheEntry{owner: owner, slots: slots, msg: m.Copy(), stored: now, expires: now.Add(ttl)}, now)
}

// putFailure records that no upstream answered, so that further clients do not have to wait for
// the same timeout (RFC 9520).
func (c *cache) putFailure(k cacheKey, owner netip.Addr, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old, ok := c.entries[k]; ok && old.msg != nil {
		old.retryAt = now.Add(staleRetryDelay)
		c.entries[k] = old
		return
	}
	c.store(k, cacheEntry{owner: owner, slots: 1, expires: now.Add(failureTTL)}, now)
}

// store adds or replaces an entry. A replaced entry keeps its owner. The caller holds c.mu.
func (c *cache) store(k cacheKey, entry cacheEntry, now time.Time) {
	if entry.slots > c.size {
		return
	}
	if old, ok := c.entries[k]; ok {
		entry.owner = old.owner
		c.remove(k)
	}
	for c.slots+entry.slots > c.size {
		c.evict(now)
	}
	c.entries[k] = entry
	own := c.byClient[entry.owner]
	if own == nil {
		own = &clientEntries{keys: map[cacheKey]struct{}{}}
		c.byClient[entry.owner] = own
	}
	own.keys[k] = struct{}{}
	own.slots += entry.slots
	c.slots += entry.slots
}

// remove deletes an entry if it exists. The caller holds c.mu.
func (c *cache) remove(k cacheKey) {
	entry, ok := c.entries[k]
	if !ok {
		return
	}
	delete(c.entries, k)
	c.slots -= entry.slots
	own := c.byClient[entry.owner]
	own.slots -= entry.slots
	if delete(own.keys, k); len(own.keys) == 0 {
		delete(c.byClient, entry.owner)
	}
}

// evict removes at least one entry. The caller holds c.mu, and the cache is not empty.
func (c *cache) evict(now time.Time) {
	const sampleSize = 5
	largest := &clientEntries{}
	for _, own := range c.byClient {
		if own.slots > largest.slots {
			largest = own
		}
	}
	var first cacheKey
	var until time.Time
	seen, before := 0, len(c.entries)
	for k := range largest.keys {
		entry := c.entries[k]
		if !now.Before(entry.removeAfter()) {
			c.remove(k)
		} else if until.IsZero() || entry.expires.Before(until) {
			first, until = k, entry.expires
		}
		if seen++; seen >= sampleSize {
			break
		}
	}
	if len(c.entries) == before {
		c.remove(first)
	}
}

// lifetime returns how long an answer may be cached, or zero if it must not be cached. The SOA
// record limits negative answers. Those without one are not cached (RFC 2308, 5).
func lifetime(m *mdns.Msg) time.Duration {
	if m.Truncated || m.Rcode != mdns.RcodeSuccess && m.Rcode != mdns.RcodeNameError {
		return 0
	}
	if m.Rcode == mdns.RcodeNameError || !hasRequestedType(m) {
		for _, rr := range m.Ns {
			if soa, ok := rr.(*mdns.SOA); ok {
				return min(time.Duration(min(soa.Hdr.Ttl, soa.Minttl))*time.Second, maxNegative)
			}
		}
		return 0
	}
	ttl := maxPositive
	for _, rr := range m.Answer {
		ttl = min(ttl, time.Duration(rr.Header().Ttl)*time.Second)
	}
	return ttl
}

// hasRequestedType reports whether an answer contains a record of the requested type. An answer
// with only aliases means that the last of them has no such record (RFC 2308, 2.2).
func hasRequestedType(m *mdns.Msg) bool {
	if len(m.Question) != 1 {
		return len(m.Answer) > 0
	}
	asked := m.Question[0].Qtype
	return slices.ContainsFunc(m.Answer, func(rr mdns.RR) bool { return asked == mdns.TypeANY || rr.Header().Rrtype == asked })
}

// matchQuery turns a cached answer into a reply to the given query. It restores the case of the
// letters in the queried name.
func matchQuery(m *mdns.Msg, query *mdns.Msg) {
	m.Id, m.RecursionDesired = query.Id, query.RecursionDesired
	m.CheckingDisabled = query.CheckingDisabled
	m.Question = query.Question
	name := query.Question[0].Name
	for _, rr := range m.Answer {
		if h := rr.Header(); strings.EqualFold(h.Name, name) {
			h.Name = name
		}
	}
}
