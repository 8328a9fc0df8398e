package clients

import (
	"net/netip"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/web/route"
)

func TestLimitsOfClients(t *testing.T) {
	c := NewCounter()
	public, neighbour, private := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2"), netip.MustParseAddr("10.0.0.1")
	for i := range maxConnections {
		if !c.connect(public) || !c.connect(private) {
			t.Fatalf("connection %d is refused", i)
		}
	}
	if c.connect(neighbour) || !c.connect(private) || !c.connect(netip.MustParseAddr("192.0.2.1")) {
		t.Error("want one connection too many for a public network, and room for all others")
	}
	for i := range maxRequests {
		if !c.Begin(public) {
			t.Fatalf("request %d is refused", i)
		}
	}
	if c.Begin(neighbour) {
		t.Error("no limit of requests")
	}
	c.End(neighbour)
	c.End(public)
	if !c.Begin(neighbour) {
		t.Error("a request that has ended counts")
	}
}

func TestLimiter(t *testing.T) {
	l := NewLimiter(route.Rate{Requests: 3, Per: 3 * time.Second})
	now := time.Now()
	a, b := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2")
	for i, want := range []time.Duration{0, 0, 0, time.Second, time.Second} {
		if got := l.Allow([]netip.Addr{a, b}[i%2], now); got != want {
			t.Errorf("request %d has to wait for %v, want %v", i, got, want)
		}
	}
	if got := l.Allow(a, now.Add(time.Second)); got != 0 {
		t.Error("no request after a second:", got)
	}
	if got := l.Allow(netip.MustParseAddr("2001:db8:0:1::1"), now); got != 0 {
		t.Error("another network has to wait:", got)
	}
}
