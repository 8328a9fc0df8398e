package dns

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// testGate allows the names below example.com. It logs its calls and those of its upstream.
type testGate struct {
	full, down atomic.Bool
	mu         sync.Mutex
	log        []string
}

func (g *testGate) note(format string, args ...any) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.log = append(g.log, fmt.Sprintf(format, args...))
}

func (g *testGate) want(t *testing.T, want ...string) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.Equal(g.log, want) {
		t.Errorf("calls: %q, want %q", g.log, want)
	}
	g.log = nil
}

func (g *testGate) Allows(_ netip.Addr, name string) (allowed, limited bool) {
	return strings.HasSuffix(name, ".example.com"), true
}

func (g *testGate) Refused(_ netip.Addr, name string) { g.note("refused %s", name) }

func (g *testGate) Resolved(_ context.Context, _ netip.Addr, name string, _ uint16, addrs []netip.Addr, _ []string, _ time.Duration) error {
	if g.full.Load() {
		return errors.New("full")
	}
	g.note("%s is %v", name, addrs)
	return nil
}

func (g *testGate) serve(w mdns.ResponseWriter, r *mdns.Msg) {
	if g.down.Load() {
		w.WriteMsg(new(mdns.Msg).SetRcode(r, mdns.RcodeServerFailure))
		return
	}
	if opt := r.IsEdns0(); r.CheckingDisabled || opt == nil || opt.Do() || len(opt.Option) > 0 {
		g.note("flags of the client: %v", r)
	}
	g.note("upstream %s", r.Question[0].Name)
	address(w, r, "192.0.2.1")
}

func TestGateSeesEachAnswerFirst(t *testing.T) {
	const name, answer, asked, resolved = "Api.Example.com.", "NOERROR [192.0.2.1]", "upstream api.example.com.", "api.example.com is [192.0.2.1]"
	g := new(testGate)
	server := upstream(t, g.serve)
	var ahead atomic.Int64
	s, addr := run(t, Config{Gate: g, Clock: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }}, sample(server))
	wantAnswer(t, addr, name, answer)
	g.want(t, asked, resolved, resolved) // the second is from the cache

	ahead.Store(int64(time.Hour))
	g.down.Store(true)
	wantAnswer(t, addr, name, answer)
	g.want(t, resolved, resolved)

	g.full.Store(true)
	wantAnswer(t, addr, name, "SERVFAIL []")

	g.full.Store(false)
	g.down.Store(false)
	s.SetNext(dialTo(server))
	s.Set(listening(State{Clients: map[netip.Addr]Client{netip.MustParseAddr("127.0.0.1"): {Decline: true}}}, addr))
	wantAnswer(t, addr, name, answer)
	wantAnswer(t, addr, "example.org.", "NXDOMAIN []")
	g.want(t, asked, resolved, asked, resolved, "refused example.org", "refused example.org")
}

func TestGateKeepsDataFromUpstreams(t *testing.T) {
	g := new(testGate)
	_, addr := run(t, Config{Gate: g}, sample(upstream(t, g.serve)))
	wantAnswer(t, addr, "web.", "NOERROR [10.0.0.2]")
	for name, seen := range map[string]string{
		"Example.org.": "example.org", "1.2.0.192.in-addr.arpa.": "1.2.0.192.in-addr.arpa", `a\.example.com.`: `a\046example.com`, ".": "",
	} {
		wantAnswer(t, addr, name, "NXDOMAIN []")
		g.want(t, "refused "+seen, "refused "+seen)
	}
	if got := describe(exchange(t, "udp", addr, "a.example.com.", 4711)); got != "NOERROR []" {
		t.Errorf("a rare type gets %s, want an empty answer", got)
	}
	query := new(mdns.Msg).SetQuestion("B.eXample.com.", mdns.TypeA).SetEdns0(1400, true)
	query.CheckingDisabled = true
	query.IsEdns0().Option = []mdns.EDNS0{&mdns.EDNS0_LOCAL{Code: mdns.EDNS0LOCALSTART, Data: []byte("data")}}
	if r, err := mdns.Exchange(query, addr); err != nil || r.Question[0] != query.Question[0] || len(r.Answer) != 1 {
		t.Errorf("answer: %v, %v", r, err)
	}
	g.want(t, "upstream b.example.com.", "b.example.com is [192.0.2.1]")
}

func TestFollow(t *testing.T) {
	parse := func(text string) (rrs []mdns.RR) {
		for _, line := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) {
			rr, err := mdns.NewRR(line)
			if err != nil {
				t.Fatal(err)
			}
			rrs = append(rrs, rr)
		}
		return rrs
	}
	for _, c := range []struct{ answer, extra, want string }{
		{"a. 5 A 192.0.2.1,A. 9 AAAA 2001:db8::1,x. 99 A 192.0.2.9", "a. A 192.0.2.8", "[192.0.2.1 2001:db8::1] [] 9"},
		{"c. 5 A 192.0.2.1,b. 7 CNAME C.,a. 5 CNAME b.,x. CNAME y.,y. A 192.0.2.9", "", "[192.0.2.1] [b c] 7"},
		{"a. 5 CNAME a.", "", "[] [a] 5"},
		{"a. 5 SRV 0 0 1 b.,a. 5 SRV 0 0 1 .,x. SRV 0 0 1 y.", "b. 5 A 192.0.2.1,y. A 192.0.2.9", "[192.0.2.1] [b] 5"},
		{"a. MX 0 b.", "b. A 192.0.2.9", "[] [] 0"},
	} {
		found := follow(&mdns.Msg{Answer: parse(c.answer), Extra: parse(c.extra)}, "a")
		if got := fmt.Sprint(found.addrs, slices.Compact(found.aliases), found.ttl); got != c.want {
			t.Errorf("%s: %s, want %s", c.answer, got, c.want)
		}
	}
	long := "n100. A 192.0.2.1"
	for i := range 100 {
		long += fmt.Sprintf(",n%d. CNAME n%d.", i, i+1)
	}
	if found := follow(&mdns.Msg{Answer: parse(long)}, "n0"); len(found.addrs) != 1 || len(found.aliases) != 100 {
		t.Errorf("a chain of 100 aliases leads to %v through %d of them", found.addrs, len(found.aliases))
	}
}

// A gate must see the same labels as an upstream, and no control characters.
func FuzzGateName(f *testing.F) {
	for _, name := range []string{"A.b.", `a\.b.c.`, `a\\.b.`, `a\\\..`, `\027.a.`} {
		packet, _ := new(mdns.Msg).SetQuestion(name, mdns.TypeA).Pack()
		f.Add(packet)
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		m, err := unpackQuery(packet)
		if err != nil || m.Question[0].Name == "." {
			return
		}
		labels := 0
		for at := headerSize; packet[at] != 0; at += 1 + int(packet[at]) {
			labels++
		}
		name := gateName(m.Question[0].Name)
		if strings.Count(name, ".")+1 != labels || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("%q with %d labels becomes %q", m.Question[0].Name, labels, name)
		}
	})
}
