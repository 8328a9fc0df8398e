package clients

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/routing/route"
)

func TestLimitsOfClients(t *testing.T) {
	var limits overlimit.Counter
	c := NewCounter(&limits)
	c.public, c.private = affordable(256<<20, 1<<20)
	public, neighbour, private := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2"), netip.MustParseAddr("10.0.0.1")
	for i := range minConnections {
		if !c.connect(public) || !c.connect(private) {
			t.Fatalf("connection %d is refused", i)
		}
	}
	if c.connect(neighbour) || !c.connect(private) || !c.connect(netip.MustParseAddr("192.0.2.1")) {
		t.Error("want one connection too many for a public network, and room for all others")
	}
	for i := range minRequests {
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
	want := []overlimit.Status{
		{Event: overlimit.Event{Limit: overlimit.HTTPConnections, Value: minConnections, Client: neighbour}, Total: 1, Problem: true},
		{Event: overlimit.Event{Limit: overlimit.HTTPRequests, Value: minRequests, Client: neighbour}, Total: 1, Problem: true},
	}
	if got := limits.Read(); !slices.Equal(got, want) {
		t.Errorf("got the refusals %+v, want %+v", got, want)
	}
}

func TestLimitOfPublicAddressGrowsWithTheMachine(t *testing.T) {
	for _, m := range []struct {
		memory, files uint64
		want          int
	}{{128 << 20, 1 << 19, minConnections}, {2 << 30, 1 << 19, 6553}, {16 << 30, 1 << 19, 52428}, {16 << 30, 4096, 2048}} {
		var c Counter
		c.public, c.private = affordable(m.memory, m.files)
		if got := c.limitFor(netip.MustParseAddr("192.0.2.1"), minConnections); got != m.want {
			t.Errorf("%+v: got a limit of %d", m, got)
		}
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
