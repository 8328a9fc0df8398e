package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// defaultClient is used where the client does not matter.
var defaultClient = netip.MustParseAddr("10.255.0.2")

func positive(name string, ttl uint32) *mdns.Msg {
	m := new(mdns.Msg).SetQuestion(name, mdns.TypeA)
	m.Answer = []mdns.RR{&mdns.A{Hdr: mdns.RR_Header{Name: name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: ttl}}}
	return m
}

func TestCacheAges(t *testing.T) {
	now := time.Unix(1000, 0)
	c := newCache(3)
	k := cacheKey{name: "a."}
	c.put(k, positive("a.", 60), defaultClient, now)
	for _, step := range []struct {
		after time.Duration
		want  cacheState
		ttl   uint32
	}{
		{0, fresh, 60}, {20 * time.Second, fresh, 40}, {59 * time.Second, fresh, 1}, {time.Minute, expired, staleTTL},
		{maxStale, expired, staleTTL}, {maxStale + time.Minute, cacheMiss, 0}, {0, cacheMiss, 0},
	} {
		m, got := c.get(k, now.Add(step.after))
		if got != step.want || m != nil && m.Answer[0].Header().Ttl != step.ttl {
			t.Errorf("after %v: %v, %v", step.after, got, m)
		}
	}
}

func TestCacheRejectsUncacheableAnswers(t *testing.T) {
	now := time.Unix(1000, 0)
	c := newCache(3)
	k := cacheKey{name: "a."}
	c.put(k, positive("a.", 1), defaultClient, now)
	now = now.Add(time.Minute)
	c.put(k, positive("a.", 0), defaultClient, now)
	if m, state := c.get(k, now); state != cacheMiss {
		t.Errorf("cached after an uncacheable answer: %v", m)
	}
	failed := new(mdns.Msg).SetRcode(positive("f.", 1), mdns.RcodeServerFailure)
	if lifetime(failed) != 0 || lifetime(new(mdns.Msg).SetRcode(positive("f.", 1), mdns.RcodeNameError)) != 0 {
		t.Error("a failure or a negative answer without SOA is cacheable")
	}
}

// The smaller of the SOA record's TTL and minimum field applies (RFC 2308, 5).
func TestNegativeTTLComesFromSOA(t *testing.T) {
	for _, c := range []struct {
		rcode        int
		ttl, minimum uint32
		want         time.Duration
	}{
		{mdns.RcodeNameError, 60, 30, 30 * time.Second},
		{mdns.RcodeNameError, 30, 60, 30 * time.Second},
		{mdns.RcodeSuccess, 60, 30, 30 * time.Second},
		{mdns.RcodeNameError, 86400, 86400, maxNegative},
		{mdns.RcodeNameError, 60, 0, 0},
		{mdns.RcodeRefused, 60, 30, 0},
	} {
		m := new(mdns.Msg).SetQuestion("a.", mdns.TypeA)
		m.Rcode = c.rcode
		m.Ns = []mdns.RR{&mdns.SOA{Hdr: mdns.RR_Header{Name: "a.", Rrtype: mdns.TypeSOA, Class: mdns.ClassINET, Ttl: c.ttl}, Minttl: c.minimum}}
		if got := lifetime(m); got != c.want {
			t.Errorf("%s, TTL %d, minimum %d: lifetime %v, want %v", mdns.RcodeToString[c.rcode], c.ttl, c.minimum, got, c.want)
		}
		if c.rcode == mdns.RcodeSuccess { // a CNAME record without a record of the requested type
			m.Answer = []mdns.RR{&mdns.CNAME{Hdr: mdns.RR_Header{Name: "a.", Rrtype: mdns.TypeCNAME, Ttl: 3600}, Target: "b."}}
			if got := lifetime(m); got != c.want {
				t.Errorf("CNAME only: lifetime %v, want %v", got, c.want)
			}
		}
	}
}

func TestCacheRemembersFailures(t *testing.T) {
	now := time.Unix(1000, 0)
	c := newCache(3)
	k, old := cacheKey{name: "a."}, cacheKey{name: "old."}
	c.put(old, positive("old.", 1), defaultClient, now)
	now = now.Add(time.Minute)
	c.putFailure(k, defaultClient, now)
	c.putFailure(old, defaultClient, now)
	for _, step := range []struct {
		k     cacheKey
		after time.Duration
		want  cacheState
	}{
		{k, 0, recentFailure}, {k, failureTTL, cacheMiss}, {old, 0, staleNoRetry}, {old, staleRetryDelay, expired},
	} {
		if _, got := c.get(step.k, now.Add(step.after)); got != step.want {
			t.Errorf("%s after %v: %v, want %v", step.k.name, step.after, got, step.want)
		}
	}
	c.put(old, positive("old.", 10), defaultClient, now)
	if _, got := c.get(old, now); got != fresh {
		t.Errorf("after renewal: %v", got)
	}
}

func TestCacheIsBounded(t *testing.T) {
	now := time.Unix(1000, 0)
	for _, size := range []int{-1, 1, 3, 100} {
		c := newCache(size)
		for i := range 1000 {
			k := cacheKey{name: fmt.Sprint(i, ".")}
			if i%3 == 0 {
				c.putFailure(k, defaultClient, now)
			} else {
				c.put(k, positive(k.name, 60), defaultClient, now)
			}
			if _, got := c.get(k, now); size > 0 && got == cacheMiss || len(c.entries) > max(size, 0) {
				t.Fatalf("size %d: %v after it was stored, %d entries", size, got, len(c.entries))
			}
			now = now.Add(10 * time.Millisecond)
		}
	}
}

// TestOneClientDoesNotEvictOthers checks that a client with many names evicts only its own
// entries.
func TestOneClientDoesNotEvictOthers(t *testing.T) {
	now := time.Unix(1000, 0)
	c := newCache(100)
	var needed []cacheKey
	for i := range 40 {
		k := cacheKey{name: fmt.Sprint("needed", i, ".")}
		c.put(k, positive(k.name, 1), netip.AddrFrom4([4]byte{10, 255, 1, byte(i % 4)}), now)
		needed = append(needed, k)
	}
	for i := range 10000 {
		k := cacheKey{name: fmt.Sprint("random", i, ".")}
		if i%2 == 0 {
			c.putFailure(k, defaultClient, now)
		} else {
			c.put(k, positive(k.name, 3600), defaultClient, now)
		}
	}
	for _, k := range needed {
		if _, got := c.get(k, now); got != fresh {
			t.Errorf("%s was evicted: %v", k.name, got)
		}
	}
	// A client may use all slots that no other needs, and gives some up when other clients arrive.
	if got := len(c.byClient[defaultClient].keys); got != 60 {
		t.Errorf("the client has %d entries, want 60", got)
	}
	for i := range 50 {
		k := cacheKey{name: fmt.Sprint("later", i, ".")}
		c.put(k, positive(k.name, 60), netip.MustParseAddr("10.255.2.1"), now)
	}
	if mine, later := len(c.byClient[defaultClient].keys), len(c.byClient[netip.MustParseAddr("10.255.2.1")].keys); len(c.entries) != 100 || mine+later != 60 || mine < 29 || later < 29 {
		t.Errorf("%d entries: %d of the first client, %d of the second", len(c.entries), mine, later)
	}
}

// Answers count with their size in memory, and very large ones are not cached.
func TestLargeAnswersUseMoreSlots(t *testing.T) {
	now := time.Unix(1000, 0)
	large := func(name string, kib int) *mdns.Msg {
		m := positive(name, 3600)
		for range 4 * kib {
			m.Answer = append(m.Answer, &mdns.TXT{Hdr: mdns.RR_Header{Name: name, Rrtype: mdns.TypeTXT, Class: mdns.ClassINET, Ttl: 3600}, Txt: []string{strings.Repeat("x", 250)}})
		}
		return m
	}
	c := newCache(100)
	other := cacheKey{name: "other."}
	c.put(other, positive(other.name, 1), netip.MustParseAddr("10.255.2.1"), now)
	size := func() (bytes int) {
		for _, row := range c.entries {
			bytes += row.msg.Len()
		}
		return bytes
	}
	for i := range 1000 {
		k := cacheKey{name: fmt.Sprint("large", i, ".")}
		c.put(k, large(k.name, 1+i%20), defaultClient, now)
		if got := size(); got > 100<<10 {
			t.Fatalf("after %d answers the cache holds %d bytes", i+1, got)
		}
	}
	if _, got := c.get(other, now); got != fresh {
		t.Errorf("another client's answer was evicted: %v", got)
	}
	k := cacheKey{name: "huge."}
	c = newCache(10 * maxSlots)
	c.put(k, large(k.name, maxSlots), defaultClient, now)
	if _, got := c.get(k, now); got != cacheMiss {
		t.Errorf("answer of more than %d KiB: %v, want a cache miss", maxSlots, got)
	}
}

// When all clients together have many requests, the lower limit per client applies.
func TestQuotaWhenCrowded(t *testing.T) {
	q := newQuota(10, 30, 2)
	client := func(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 255, 3, byte(n)}) }
	enter := func(from netip.Addr) (n int) {
		for q.acquire(from) {
			n++
		}
		return n
	}
	for i, want := range []int{10, 10, 10, 2, 2} {
		if got := enter(client(i)); got != want {
			t.Errorf("client %d acquired %d, want %d", i, got, want)
		}
	}
	for i, n := range []int{10, 10, 10, 2, 2} {
		for range n {
			q.release(client(i))
		}
	}
	if got := enter(client(4)); got != 10 || len(q.perClient) != 1 {
		t.Errorf("after all others released: acquired %d, %d clients counted", got, len(q.perClient))
	}
}

// An upstream that does not answer is queried last until it answers again.
func TestUpstreamHealth(t *testing.T) {
	now := time.Unix(1000, 0)
	u := func(n byte) netip.AddrPort { return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, n}), 53) }
	list := []netip.AddrPort{u(1), u(2), u(3)}
	behind := []netip.AddrPort{u(2), u(3), u(1)}
	earlier, later := now.Add(-time.Second), now.Add(time.Second)
	for name, c := range map[string]struct {
		before func(*upstreamHealth)
		want   []netip.AddrPort
	}{
		"nothing known": {func(*upstreamHealth) {}, list},
		"one down":      {func(m *upstreamHealth) { m.recordFailure(u(1), earlier, now) }, behind},
		"all down": {func(m *upstreamHealth) {
			m.recordFailure(u(3), now, now)
			m.recordFailure(u(2), now, now)
			m.recordFailure(u(1), now, now)
		}, list},
		"down, back":          {func(m *upstreamHealth) { m.recordFailure(u(1), earlier, now); m.recordSuccess(u(1), later) }, list},
		"slow with one query": {func(m *upstreamHealth) { m.recordSuccess(u(1), now); m.recordFailure(u(1), earlier, later) }, list},
		"down after answers":  {func(m *upstreamHealth) { m.recordSuccess(u(1), earlier); m.recordFailure(u(1), now, later) }, behind},
	} {
		m := newUpstreamHealth()
		c.before(m)
		if got := m.downLast(list); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	m := newUpstreamHealth()
	if m.shouldProbe(u(1), now) {
		t.Error("probes an upstream that is not down")
	}
	m.recordFailure(u(1), now, now)
	for _, c := range []struct {
		at   time.Duration
		want bool
	}{{0, false}, {probeInterval, true}, {probeInterval, false}, {2 * probeInterval, true}} {
		if got := m.shouldProbe(u(1), now.Add(c.at)); got != c.want {
			t.Errorf("%v after its failure: shouldProbe is %v", c.at, got)
		}
	}
	for i := range maxServers + 10 {
		m.recordFailure(netip.AddrPortFrom(u(1).Addr(), uint16(i)), now, now)
	}
	if len(m.servers) > maxServers {
		t.Errorf("%d servers are stored", len(m.servers))
	}
}
