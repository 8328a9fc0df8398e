package dns

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// fakeOffload records the answers that it is given, and answers no queries.
type fakeOffload struct {
	mu       sync.Mutex
	answers  []string
	cleared  int
	answered [rcodes]uint64
}

func (f *fakeOffload) Put(server, client netip.Addr, query, answer []byte) error {
	var asked, answered mdns.Msg
	if err := asked.Unpack(query); err != nil {
		return err
	}
	if err := answered.Unpack(answer); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	q := asked.Question[0]
	f.answers = append(f.answers, fmt.Sprintf("%s to %s: %s %s: %d", client, server, q.Name, mdns.TypeToString[q.Qtype], len(answered.Answer)))
	return nil
}

func (f *fakeOffload) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.answers, f.cleared = nil, f.cleared+1
}

func (f *fakeOffload) Answered() ([rcodes]uint64, error) { return f.answered, nil }

func (f *fakeOffload) held() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(slices.Values(f.answers))
}

// The offload gets answers that do not vary, as soon as their query is repeated.
func TestRepeatedQueriesAreOffloaded(t *testing.T) {
	up := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) { address(w, r, "192.0.2.9") })
	state := localClient(up)
	state.Zones["n"].Names["many"] = Name{Addrs: addrs("10.0.0.3", "10.0.0.4", "fd00::3")}
	state.Zones["n"].Names["_http._tcp.many"] = Name{Targets: []Target{{"web", 80}, {"many", 80}}}
	s, addr := run(t, Config{Sockets: 1}, state)
	f := &fakeOffload{}
	s.Offload(f)
	for _, network := range []string{"tcp", "udp"} {
		for name, types := range map[string][]uint16{
			"web.": {mdns.TypeA, mdns.TypeAAAA, mdns.TypeMX}, "many.": {mdns.TypeA, mdns.TypeAAAA}, "_http._tcp.many.": {mdns.TypeSRV}, "example.org.": {mdns.TypeA},
		} {
			for _, qtype := range types {
				exchange(t, network, addr, name, qtype)
			}
		}
	}
	if got := f.held(); len(got) != 0 {
		t.Fatalf("after one query over UDP each: %q", got)
	}
	for name, types := range map[string][]uint16{
		"web.": {mdns.TypeA, mdns.TypeAAAA, mdns.TypeMX}, "many.": {mdns.TypeA, mdns.TypeAAAA}, "_http._tcp.many.": {mdns.TypeSRV}, "example.org.": {mdns.TypeA},
	} {
		for _, qtype := range types {
			exchange(t, "udp", addr, name, qtype)
		}
	}
	way := fmt.Sprintf("127.0.0.1 to %s: ", netip.MustParseAddrPort(addr).Addr())
	want := []string{way + "many. AAAA: 1", way + "web. A: 1", way + "web. AAAA: 1", way + "web. MX: 0"}
	if got := f.held(); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	s.Set(state)
	if got := f.held(); len(got) != 0 || f.cleared != 1 {
		t.Errorf("after a new state: %q, cleared %d times", got, f.cleared)
	}
}

// An answer that was computed before Set must not reach the offload after it.
func TestFormerAnswersAreNotOffloaded(t *testing.T) {
	s := New(Config{})
	s.Set(localClient())
	f := &fakeOffload{}
	s.Offload(f)
	packet, err := new(mdns.Msg).SetQuestion("web.", mdns.TypeA).Pack()
	if err != nil {
		t.Fatal(err)
	}
	client := netip.MustParseAddr("127.0.0.1")
	former := s.tables.Load()
	s.Set(State{})
	s.share(former, client, client, packet, packet)
	if got := f.held(); len(got) != 0 {
		t.Errorf("answers from former tables: %q", got)
	}
	s.share(s.tables.Load(), client, client, packet, packet)
	if got := f.held(); len(got) != 1 {
		t.Errorf("answers from current tables: %q", got)
	}
}

func TestOffloadedAnswersAreCounted(t *testing.T) {
	s := New(Config{})
	s.Offload(&fakeOffload{answered: [rcodes]uint64{mdns.RcodeSuccess: 7, mdns.RcodeNameError: 2}})
	if ok, no := answerCount(s, "tables", "NOERROR"), answerCount(s, "tables", "NXDOMAIN"); ok != 7 || no != 2 {
		t.Errorf("%d answers, %d names that do not exist", ok, no)
	}
	for _, l := range s.Stats().Latency {
		if l.Source == "tables" && (l.Count != 9 || l.Buckets[50*time.Microsecond] != 9) {
			t.Errorf("%+v", l)
		}
	}
}

func TestOnlyQuickRepetitionsCount(t *testing.T) {
	r := newRecent(time.Now())
	web, api := []byte("ID web and all the rest"), []byte("ID api and all the rest")
	one, other := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.1.1")
	at := func(d time.Duration) time.Time { return r.began.Add(time.Minute + d) }
	for i, c := range []struct {
		client netip.Addr
		packet []byte
		at     time.Duration
		want   bool
	}{
		{one, web, 0, false}, {other, web, 0, false}, {one, api, 0, false},
		{one, web, repeatedWithin / 2, true}, {one, web, 2 * repeatedWithin, false}, {one, web, 2*repeatedWithin + 1, true},
		{netip.IPv6Loopback(), web, 0, false}, {netip.IPv6Loopback(), web, 0, false},
	} {
		if got := r.repeated(c.client, c.packet, at(c.at)); got != c.want {
			t.Errorf("%d: %v", i, got)
		}
	}
}
