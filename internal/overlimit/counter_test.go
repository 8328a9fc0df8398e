package overlimit

import (
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func expect(t *testing.T, c *Counter, want Status) {
	t.Helper()
	if got := c.Read(); len(got) != 1 || got[0] != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestProblemKeepsItsExampleAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Counter
		first := Event{Limit: HTTPConnections, Value: 7, Client: netip.MustParseAddr("192.0.2.1")}
		second := Event{Limit: HTTPConnections, Value: 7, Client: netip.MustParseAddr("192.0.2.2")}
		c.Add(first)
		time.Sleep(lasts / 2)
		c.Add(second)
		expect(t, &c, Status{first, 2, true})
		time.Sleep(lasts / 2)
		c.Add(second)
		expect(t, &c, Status{second, 3, true})
		time.Sleep(lasts)
		expect(t, &c, Status{second, 3, false})
	})
}

func TestRareEventsAreOnlyCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c, never Counter
		e := Event{Limit: HTTPHeaderSize}
		for range 10 * often {
			c.Add(e)
			never.Add(Event{Limit: HTTPStall})
			time.Sleep(time.Second)
		}
		expect(t, &c, Status{e, 10 * often, false})
		c.AddN(e, often)
		expect(t, &c, Status{e, 11 * often, true})
		expect(t, &never, Status{Event{Limit: HTTPStall}, 10 * often, false})
	})
}

func TestFollowCountsOnlyGrowth(t *testing.T) {
	var c Counter
	e := Event{Limit: Multicast}
	c.Follow(e, 500)
	expect(t, &c, Status{e, 0, false})
	for _, total := range []uint64{502, 0, 3} { // the other counter begins again
		c.Follow(e, total)
	}
	expect(t, &c, Status{e, 5, true})
}

func TestEachLimitIsExplained(t *testing.T) {
	manual, err := os.ReadFile("../../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, d := range descriptions {
		if !strings.Contains(string(manual), "\n| `"+name+"`") {
			t.Errorf("%s has no row in docs/limits.md", name)
		}
		if d.Threshold > 0 && (d.Effect == "" || d.Remedy == "") {
			t.Errorf("%s can be a problem, but lacks its texts", name)
		}
	}
}
