package gossip

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

func TestDirectMessages(t *testing.T) {
	c := newCluster(t, 3)
	c.startAll()
	got := make(chan string, 8)
	for i, n := range c.nodes {
		n.Listen(func(from string, message []byte) { got <- from + ">" + c.all[i].ID + " " + string(message) })
	}
	long := strings.Repeat("x", 900)
	c.nodes[0].receiveDirect([]byte("\x08\x00n01\x00from another address"), c.all[2].Addr.Addr())
	c.nodes[0].receiveDirect([]byte("\x08\x00n07\x00from no member"), c.all[2].Addr.Addr())
	c.nodes[0].Send("n01", []byte(long))
	c.nodes[0].Send("", []byte("all"))
	eventually.Within(10*time.Second).True(t, "three messages arrive", func() bool { return len(got) >= 3 })
	all := []string{<-got, <-got, <-got}
	slices.Sort(all)
	if want := []string{"n00>n01 all", "n00>n01 " + long, "n00>n02 all"}; !slices.Equal(all, want) {
		t.Errorf("got %q, want %q", all, want)
	}
}

func TestDoubted(t *testing.T) {
	now := time.Now()
	s := view{
		joinedBy: now, reached: set("silent down well"), down: set("down"),
		suspects: map[string]suspect{"silent": {silent: true}, "down": {silent: true}, "filtered": {alive: true}},
	}
	all := members("me silent down well filtered unknown GONE")
	for at, want := range map[time.Time]string{now.Add(-time.Second): "silent", now: "silent unknown"} {
		if got := s.doubted("me", all, at); !maps.Equal(got, set(want)) {
			t.Errorf("doubted are %v, want %q", got, want)
		}
	}
}
