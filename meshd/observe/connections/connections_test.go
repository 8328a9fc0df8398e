package connections

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/overlay/policy/enforce"
)

var quiet = slog.New(slog.DiscardHandler)

func open(t *testing.T) *Recorder { return Open(filepath.Join(t.TempDir(), "record"), quiet) }

func service(name string, audit bool) policy.End {
	closed := policy.Side{Closed: true}
	return policy.End{Workload: &policy.Workload{Kind: policy.Service, Name: name, Policy: policy.Policy{From: closed, To: closed, Audit: audit}}}
}

func outside(n int, names ...string) policy.End {
	return policy.End{External: true, Addr: netip.MustParseAddr(fmt.Sprintf("2001:db8::%x", n)), Names: names}
}

// connect records a connection at each end that sees it.
func connect(r *Recorder, from, to policy.End, port int) {
	s := enforce.Seen{From: from, To: to, Decision: policy.Decide(from, to, policy.TCP, uint16(port), nil)}
	s.Protocol, s.Destination, s.Count = policy.TCP, netip.AddrPortFrom(to.Addr, uint16(port)), 1
	s.Refused, s.Inbound = s.Decision.Verdict() == policy.Refused, from.External
	r.Record([]enforce.Seen{s}, 0)
	if !s.Refused && !from.External && !to.External {
		s.Inbound = true
		r.Record([]enforce.Seen{s}, 0)
	}
}

func lines(r Report) (out []string) {
	for _, e := range r.Entries {
		out = append(out, fmt.Sprint(PeerText(e.From), " ", PeerText(e.To), " ", e.PortText(), " ", e.Count))
	}
	slices.Sort(out)
	return out
}

func expect(t *testing.T, r Report, want ...string) {
	t.Helper()
	if diff := cmp.Diff(want, lines(r)); diff != "" {
		t.Error(diff)
	}
}

func TestNamesAndCounts(t *testing.T) {
	r, web := open(t), service("web", true)
	connect(r, web, service("db", true), 5432)
	connect(r, web, outside(1, "a.example", "b.example"), 443)
	connect(r, web, outside(2, "*.example", "a.example,any", "192.0.2.1", "a.example:22"), 443)
	connect(r, outside(3), web, 80)
	connect(r, service("strict", false), outside(4), 25)
	r.Lookup(service("strict", false).Workload, "c.example", true)
	expect(t, r.Learned(time.Time{}),
		"outside web 80/tcp 0", "web 2001:db8::2 443/tcp 0", "web a.example 443/tcp 0", "web b.example 443/tcp 0", "web db 5432/tcp 0")
	expect(t, r.Denied("db"), "web db 5432/tcp 1")
	expect(t, r.Denied("strict"), "strict 2001:db8::4 25/tcp 1", "strict c.example lookup 1")
	if got := r.Counters().Denied[Series{"strict", "(outside)", true}]; got != 2 {
		t.Errorf("the metric is %d, want 2", got)
	}
}

func TestFloodsDisplaceNothing(t *testing.T) {
	r, db, scanner := open(t), service("db", true), service("scanner", true)
	connect(r, service("before", true), db, 5432)
	for i := 1; i <= learnedLimits.entries; i++ {
		connect(r, scanner, db, i)
		connect(r, service(fmt.Sprint("crawler", i%50), true), outside(i), 443)
		connect(r, outside(i), db, 5432)
	}
	connect(r, service("after", true), db, 5432)
	connect(r, scanner, service("cache", true), 6379)
	got := lines(r.Learned(time.Time{}))
	for _, want := range []string{"before db 5432/tcp 0", "after db 5432/tcp 0", "scanner cache 6379/tcp 0", "scanner db various 0", "crawler1 other addresses various 0"} {
		if !slices.Contains(got, want) {
			t.Errorf("the record lacks %q", want)
		}
	}
	expect(t, r.Denied("after"), "after db 5432/tcp 1")
	if lost := r.Counters().Lost; lost > 0 {
		t.Errorf("%d connections were lost, want none", lost)
	}
}

func TestBounds(t *testing.T) {
	r := open(t)
	for i := range deniedLimits.entries + 7 {
		connect(r, service(fmt.Sprint("s", i), false), outside(1), 80)
	}
	if c, got := r.Counters(), r.Denied(""); c.Lost != 7 || len(c.Denied) != maxCounters+1 || got.Lost.IsZero() || !got.Truncated {
		t.Errorf("%d lost at %v, %d series, truncated: %v; want 7 lost, and both limits reached", c.Lost, got.Lost, len(c.Denied), got.Truncated)
	}
}

func TestFileAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "late")
		r := Open(filepath.Join(dir, "record"), quiet)
		defer r.Start(t.Context())()
		onDisk := func(after time.Duration) Report {
			time.Sleep(after)
			synctest.Wait()
			return Open(r.path, quiet).Learned(time.Time{})
		}
		connect(r, service("job", true), service("db", true), 5432)
		expect(t, onDisk(time.Minute))
		os.Mkdir(dir, 0o700)
		expect(t, onDisk(savePause), "job db 5432/tcp 0")
		for port := range 100 {
			connect(r, service("scanner", true), service("db", true), port)
		}
		expect(t, onDisk(9*day), "job db 5432/tcp 0", "scanner db various 0")
		expect(t, onDisk(27*day))
		os.WriteFile(r.path, []byte("{"), 0o600)
		if onDisk(0).Lost.IsZero() {
			t.Error("a damaged file is not reported as a gap")
		}
		connect(r, service("job", true), service("db", true), 5432)
		r.Erase()
		expect(t, onDisk(time.Hour))
	})
}
