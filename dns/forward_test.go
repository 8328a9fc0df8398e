package dns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/meshd/meshd/test/support/eventually"
)

// clock is a manual clock.
type clock struct {
	mu  sync.Mutex
	now time.Time
}

func newClock() *clock { return &clock{now: time.Unix(1000, 0)} }

func (c *clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *clock) add(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

// ttlOf returns the TTL of the first answer, and whether the answer is marked as stale.
func ttlOf(t *testing.T, addr, name string) (ttl uint32, stale bool) {
	t.Helper()
	m := new(mdns.Msg).SetQuestion(name, mdns.TypeA)
	m.SetEdns0(1232, false)
	c := mdns.Client{Timeout: 8 * time.Second}
	r, _, err := c.Exchange(m, addr)
	if err != nil || len(r.Answer) != 1 {
		t.Fatalf("%s: %v, %v", name, r, err)
	}
	for _, o := range r.IsEdns0().Option {
		if e, ok := o.(*mdns.EDNS0_EDE); ok && e.InfoCode == mdns.ExtendedErrorCodeStaleAnswer {
			stale = true
		}
	}
	return r.Answer[0].Header().Ttl, stale
}

func TestServesStaleWhenUpstreamsFail(t *testing.T) {
	var broken atomic.Bool
	var asked atomic.Int32
	up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		asked.Add(1)
		if broken.Load() {
			w.WriteMsg(new(mdns.Msg).SetRcode(r, mdns.RcodeServerFailure))
			return
		}
		address(w, r, "192.0.2.7")
	})
	clock := newClock()
	_, addr := run(t, Config{Clock: clock.Now, Timeout: 5 * time.Second}, sample(up))
	if ttl, stale := ttlOf(t, addr, "a.test."); ttl != 60 || stale {
		t.Fatalf("TTL %d, stale %v", ttl, stale)
	}
	broken.Store(true)
	clock.add(time.Hour)
	for range 3 {
		if ttl, stale := ttlOf(t, addr, "a.test."); ttl != staleTTL || !stale {
			t.Errorf("failing upstream: TTL %d, stale %v", ttl, stale)
		}
	}
	if n := asked.Load(); n != 1+defaultAttempts {
		t.Errorf("%d queries: the failure was not cached", n)
	}
	if got := describe(exchange(t, "udp", addr, "b.test.", mdns.TypeA)); got != "SERVFAIL []" {
		t.Errorf("name without an expired answer: %s", got)
	}
	broken.Store(false)
	clock.add(staleRetryDelay)
	if ttl, stale := ttlOf(t, addr, "a.test."); ttl != 60 || stale {
		t.Errorf("recovered upstream: TTL %d, stale %v", ttl, stale)
	}
	broken.Store(true)
	clock.add(maxStale + time.Hour)
	if got := describe(exchange(t, "udp", addr, "a.test.", mdns.TypeA)); got != "SERVFAIL []" {
		t.Errorf("answer older than maxStale: %s", got)
	}
}

func TestServesStaleWhenUpstreamsAreSilent(t *testing.T) {
	var silent atomic.Bool
	up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		if !silent.Load() {
			address(w, r, "192.0.2.7")
		}
	})
	clock := newClock()
	const timeout = time.Second
	_, addr := run(t, Config{Clock: clock.Now, Timeout: timeout}, sample(up))
	ttlOf(t, addr, "a.test.")
	silent.Store(true)
	clock.add(time.Hour)
	began := time.Now()
	for range 20 {
		if _, stale := ttlOf(t, addr, "a.test."); !stale {
			t.Error("not stale")
		}
	}
	if took := time.Since(began); took >= 20*timeout {
		t.Errorf("20 answers took %v: each waited for the upstream", took)
	}
}

// Only the first query waits for a dead upstream. The upstream is used again after it recovers.
func TestDeadUpstreamDelaysOneQuery(t *testing.T) {
	var alive atomic.Bool
	var first atomic.Int32
	up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		if alive.Load() {
			first.Add(1)
			address(w, r, "192.0.2.8")
		}
	})
	var second atomic.Int32
	good := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) { second.Add(1); address(w, r, "192.0.2.9") })
	clock := newClock()
	_, addr := run(t, Config{Timeout: 2 * time.Second, Clock: clock.Now}, sample(up, good))
	for i := range 20 {
		if got := describe(exchange(t, "udp", addr, fmt.Sprintf("n%d.test.", i), mdns.TypeA)); got != "NOERROR [192.0.2.9]" {
			t.Errorf("query %d: %s", i, got)
		}
	}
	if n := second.Load(); n != 20 {
		t.Errorf("the healthy upstream got %d queries for 20 names", n)
	}
	alive.Store(true)
	deadline := time.Now().Add(10 * time.Second)
	for i := 0; ; i++ {
		clock.add(probeInterval)
		if got := describe(exchange(t, "udp", addr, fmt.Sprintf("back%d.test.", i), mdns.TypeA)); got == "NOERROR [192.0.2.8]" {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the first upstream was not used again after it answered %d queries", first.Load())
		}
	}
}

// The answer of the first server is used even if it is slow, also for names that only one server
// knows.
func TestUpstreamsAreAskedInOrder(t *testing.T) {
	first := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		time.Sleep(300 * time.Millisecond)
		if lowerString(r.Question[0].Name) == "intranet.test." {
			address(w, r, "192.0.2.1")
			return
		}
		w.WriteMsg(new(mdns.Msg).SetRcode(r, mdns.RcodeNameError))
	})
	second := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		if lowerString(r.Question[0].Name) == "intranet.test." {
			w.WriteMsg(new(mdns.Msg).SetRcode(r, mdns.RcodeNameError))
			return
		}
		address(w, r, "192.0.2.2")
	})
	_, addr := run(t, Config{Timeout: 5 * time.Second}, sample(first, second))
	for name, want := range map[string]string{"intranet.test.": "NOERROR [192.0.2.1]", "other.test.": "NXDOMAIN []"} {
		if got := describe(exchange(t, "udp", addr, name, mdns.TypeA)); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

// rotate distributes the queries. timeout and attempts limit the wait.
func TestUpstreamOptions(t *testing.T) {
	var one, two atomic.Int32
	count := func(n *atomic.Int32) netip.AddrPort {
		return upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) { n.Add(1); address(w, r, "192.0.2.7") })
	}
	s := sample(count(&one), count(&two))
	s.UpstreamOptions.Rotate = true
	_, addr := run(t, Config{}, s)
	for i := range 10 {
		exchange(t, "udp", addr, fmt.Sprintf("n%d.test.", i), mdns.TypeA)
	}
	if one.Load() != 5 || two.Load() != 5 {
		t.Errorf("rotate: %d and %d of 10 queries", one.Load(), two.Load())
	}

	var asked atomic.Int32
	silent := upstream(t, func(mdns.ResponseWriter, *mdns.Msg) { asked.Add(1) })
	s = sample(silent)
	s.UpstreamOptions = UpstreamOptions{Timeout: 500 * time.Millisecond, Attempts: 4}
	_, addr = run(t, Config{Timeout: time.Hour}, s)
	if got := describe(exchange(t, "udp", addr, "a.test.", mdns.TypeA)); got != "SERVFAIL []" {
		t.Errorf("silent upstream: %s", got)
	}
	eventually.True(t, "the upstream has read four queries", func() bool { return asked.Load() == 4 })
}

// Such answers would use much memory, so the client gets them as they are.
func TestAnswersWithTooManyRecordsPassUnread(t *testing.T) {
	up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		m := new(mdns.Msg).SetReply(r)
		records := maxRecords
		if r.Question[0].Name == "endless." {
			records++
		}
		if _, udp := w.RemoteAddr().(*net.UDPAddr); udp {
			m.Truncated, records = true, 1
		}
		for i := range records {
			m.Answer = append(m.Answer, &mdns.A{Hdr: mdns.RR_Header{Name: r.Question[0].Name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: 1}, A: net.IPv4(192, 0, byte(i>>8), byte(i))})
		}
		m.Compress = true
		if err := w.WriteMsg(m); err != nil {
			t.Error(err)
		}
	})
	_, addr := run(t, Config{}, sample(up))
	for name, want := range map[string]int{"large.": maxRecords, "endless.": maxRecords + 1} {
		if got := exchange(t, "tcp", addr, name, mdns.TypeA); len(got.Answer) != want {
			t.Errorf("%s: %d answers, want %d", name, len(got.Answer), want)
		}
		if got := exchange(t, "udp", addr, name, mdns.TypeA); !got.Truncated {
			t.Errorf("%s over UDP is not truncated", name)
		}
	}
}

// The first upstream knows a name, but responds only when the second one has said that it does not exist.
func TestSlowUpstreamIsNotOverruled(t *testing.T) {
	denied := make(chan struct{})
	slow := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		<-denied
		address(w, r, "192.0.2.1")
	})
	quick := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
		_ = w.WriteMsg(new(mdns.Msg).SetRcode(r, mdns.RcodeNameError))
		close(denied)
	})
	s := sample(slow, quick)
	s.UpstreamOptions = UpstreamOptions{Timeout: 300 * time.Millisecond, Attempts: 30}
	_, addr := run(t, Config{}, s)
	if got := describe(exchange(t, "udp", addr, "inside.test.", mdns.TypeA)); got != "NOERROR [192.0.2.1]" {
		t.Errorf("got %s, want the address", got)
	}
}

// During a shutdown, the sockets that are shared with the standby close before the others, which use the same cache.
func TestInterruptedQueryIsNoFailure(t *testing.T) {
	for _, decline := range []bool{false, true} {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
			if ctx.Err() != nil {
				address(w, r, "192.0.2.1")
			}
			interrupt()
		})
		s, addr := run(t, Config{Clock: newClock().Now}, sample(up))
		s.SetNext(dialTo(up))
		own := netip.MustParseAddr("127.0.0.1")
		packet, _ := new(mdns.Msg).SetQuestion("example.org.", mdns.TypeA).Pack()
		if reply := s.fwd.forward(ctx, packet, own, &client{upstreams: []netip.AddrPort{up}, decline: decline}, ednsSize); reply != nil {
			t.Errorf("with a next resolver: %t: the client gets the reply %x, and may not ask again", decline, reply)
		}
		wantAnswer(t, addr, "example.org.", "NOERROR [192.0.2.1]")
	}
}
