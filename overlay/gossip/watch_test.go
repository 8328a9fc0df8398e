package gossip

import (
	"errors"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/test/support/eventually"
)

func TestWatched(t *testing.T) {
	for _, tc := range []struct{ name, self, watching, can, want string }{
		{"the next two", "b", "a b c d e", "a c d e", "c d"},
		{"after the last comes the first", "e", "a b c d e", "a b c d", "a b"},
		{"a dead one is left out", "b", "a b d e", "a d e", "d e"},
		{"one whose daemon is away does not watch", "b", "a b d e", "a c d e", "c d e"},
		{"only one other daemon runs", "b", "b a", "a c d e", "c d e a"},
		{"nobody else", "b", "b", "", ""},
	} {
		var got []string
		for _, m := range watched(tc.self, members("d b a e c"), set(tc.watching), set(tc.can)) {
			got = append(got, m.ID)
		}
		if !slices.Equal(got, strings.Fields(tc.want)) {
			t.Errorf("%s: %v, want %s", tc.name, got, tc.want)
		}
	}
}

// Every node has two watchers however many nodes do not watch, unless that would exceed maxWatched.
func TestEveryNodeIsWatched(t *testing.T) {
	all := members("a b c d e f g h i")
	for range 100 {
		watching, can := map[string]bool{}, map[string]bool{}
		for _, m := range all {
			watching[m.ID], can[m.ID] = rand.N(3) > 0, true
		}
		by := map[string]int{}
		for self := range maps.Keys(watching) {
			if !watching[self] {
				continue
			}
			for _, m := range watched(self, all, watching, can) {
				by[m.ID]++
			}
		}
		for _, m := range all {
			others := 0
			for id, yes := range watching {
				if yes && id != m.ID {
					others++
				}
			}
			if by[m.ID] < min(watchers, others) {
				t.Fatalf("%s is watched by %d; watching are %v", m.ID, by[m.ID], watching)
			}
		}
	}
}

// Nodes must notice a dead machine by themselves, long before memberlist does.
func TestWatchersNoticeDeath(t *testing.T) {
	c := newCluster(t, 12)
	c.tune = func(m *memberlist.Config) { m.ProbeInterval, m.GossipInterval = time.Hour, time.Hour }
	c.startAll()
	eventually.Within(limit).NoError(c.t, "all nodes watch others", func() error {
		for _, n := range c.nodes {
			if len(n.watchedMembers()) != watchers {
				return os.ErrNotExist
			}
		}
		return nil
	})
	c.killMachine(1)
	t.Logf("detected by all after %v", c.waitDown(limit, 1).Round(time.Millisecond))
	c.start(1, key(1))
	c.waitDown(limit)
}

func TestProber(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 79, 255, 2)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	deferAccept(l)
	addr := l.Addr().(*net.TCPAddr).AddrPort()
	answers := func() bool {
		d, err := dialer{}.openProber(addr)
		if err != nil {
			t.Fatal(err)
		}
		defer d.close()
		for range 2 { // the second probe uses the same socket
			d.probe()
			for end := time.Now().Add(answerTime); !d.answered(); <-time.After(time.Millisecond) {
				if time.Now().After(end) {
					return false
				}
			}
		}
		return true
	}
	if !answers() {
		t.Error("no answer of a port that is open")
	}
	l.SetDeadline(time.Now().Add(2 * answerTime))
	if conn, err := l.Accept(); err == nil {
		conn.Close()
		t.Error("the probe woke up its receiver")
	}
	l.Close()
	if !answers() {
		t.Error("no answer of a port that is closed")
	}
	addr = full(t)
	if answers() {
		t.Error("an answer of a machine that drops packets")
	}
}

// full returns the address of a listener whose accept queue is full, so that it ignores further connection attempts.
func full(t *testing.T) netip.AddrPort {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(fd) })
	if err := errors.Join(unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 79, 255, 3}}), unix.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	at, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	in := at.(*unix.SockaddrInet4)
	addr := netip.AddrPortFrom(netip.AddrFrom4(in.Addr), uint16(in.Port))
	waiting, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { waiting.Close() })
	return addr
}
