package dataplane

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/multicast"
	"github.com/meshd/meshd/overlay/overlaytest"
	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/eventually"
)

var groups = []string{"239.1.2.3", "ff02::123", "255.255.255.255", "10.0.1.255"}

// multicastLab has two containers on a node with eBPF, and two on a node without.
type multicastLab struct {
	*lab
	// sockets have joined the first two groups, without naming an interface.
	sockets map[*task][2]*net.UDPConn
}

// It runs alone, since its flood needs a processor to exceed the limit.
func TestMulticast(t *testing.T) {
	l := newMulticastLab(t)
	defer l.blame()
	t.Log("without the option")
	for _, c := range l.tasks[:2] {
		before := l.dropped(c.node, "multicast")
		l.reaches(c, groups[0], 10)
		eventually.True(t, "the drop is counted", func() bool { return l.dropped(c.node, "multicast") > before })
	}
	if _, err := l.relayOf(l.nodes[0]); err == nil {
		t.Error("a relay runs without need")
	}

	t.Log("in the tunnel")
	l.multicast = true
	l.settle()
	l.allReachAll()
	l.obeysPolicy()

	for _, l.pairs = range []bool{false, true} {
		t.Log("encrypted, by pairs:", l.pairs)
		l.encryptedUser = !l.pairs
		l.settle()
		eventually.True(t, "the nodes use WireGuard", func() bool {
			before := l.inTunnels()
			return ping(l.tasks[0].ns, l.tasks[1].user.String()) == nil && l.inTunnels() == before
		})
		wire := l.tap(l.nodes[0])
		l.allReachAll()
		l.check(wire.OnlySealed())
	}
	l.survivesRestarts()

	t.Log("a flood")
	eventually.True(t, "the limit drops packets", func() bool {
		for range 5000 {
			l.sockets[l.tasks[0]][0].WriteToUDPAddrPort(nil, netip.MustParseAddrPort("239.9.9.9:9"))
		}
		return l.dropped(l.nodes[0], "multicast-limit") > 0
	})
	l.reaches(l.tasks[2], groups[0], 10, l.tasks[0])

	l.multicast = false
	last := l.overlayOf(l.nodes[0])
	pid, _ := l.relayOf(l.nodes[0])
	l.ask(l.nodes[0], request{Overlay: &last})
	eventually.True(t, "the relay ends with the last network", func() bool { return unix.Kill(pid, 0) != nil })
}

func newMulticastLab(t *testing.T) *multicastLab {
	l := &multicastLab{newMixedLab(t, [2][]string{1: {"DATAPLANE_TEST_DRIVER=bridge"}}), map[*task][2]*net.UDPConn{}}
	l.dual, l.dualUser, l.resolver = true, true, policyResolver
	for i := range 4 {
		c := l.task(l.nodes[i%2])
		l.live(c)
		ns, err := os.Open("/run/netns/" + c.ns)
		l.check(err)
		l.check(errors.Join(link.RouteGroups(ns, c.user), link.RouteGroups(ns, c.userSix), ns.Close()))
		var both [2]*net.UDPConn
		for i, network := range []string{"udp4", "udp6"} {
			l.check(in(c.ns, func() (err error) {
				both[i], err = net.ListenMulticastUDP(network, nil, &net.UDPAddr{IP: net.ParseIP(groups[i]), Port: taskPort})
				return err
			}))
			t.Cleanup(func() { both[i].Close() })
		}
		l.sockets[c] = both
	}
	l.settle()
	t.Cleanup(func() {
		for _, n := range l.nodes {
			n.kill()
			l.sh("ip", "-n", n.ns, "link", "del", link.VXLANName)
			eventually.True(t, "the relay ends with the tunnel", func() bool { _, err := l.relayOf(n); return err != nil })
		}
	})
	return l
}

// reaches sends a datagram, which must be the next one that each receiver gets from others. So a later call finds duplicates, and
// datagrams that others should not have got.
func (l *multicastLab) reaches(from *task, group string, size int, receivers ...*task) {
	l.t.Helper()
	l.seq++
	to, text := netip.MustParseAddr(group), fmt.Sprint(l.seq, strings.Repeat(overlaytest.Secret, size))[:size]
	version := to.BitLen() / 128
	_, err := l.sockets[from][version].WriteToUDPAddrPort([]byte(text), netip.AddrPortFrom(to, taskPort))
	l.check(err)
	for _, c := range receivers {
		if c == from {
			continue
		}
		conn, b := l.sockets[c][version], make([]byte, 1<<16)
		conn.SetReadDeadline(deadline())
		n, source, err := conn.ReadFromUDPAddrPort(b)
		for source.Addr() == c.user { // its own broadcast
			n, source, err = conn.ReadFromUDPAddrPort(b)
		}
		if want := from.onUser()[version]; err != nil || string(b[:n]) != text || source.Addr() != want {
			l.t.Fatalf("%d bytes to %s: %s got %.10q from %s (%v), want %.10q from %s", size, group, c.user, b[:n], source, err, text, want)
		}
	}
}

func (l *multicastLab) allReachAll() {
	l.t.Helper()
	for _, from := range l.tasks[:2] {
		for _, group := range groups {
			l.reaches(from, group, 101, l.tasks...)
			l.reaches(from, group, 9001, l.tasks...) // in fragments
		}
	}
}

// obeysPolicy lets the last two containers accept only the first one.
func (l *multicastLab) obeysPolicy() {
	rule := policy.Rule{Peer: policy.Peer{Kind: policy.Service, Name: "0"}, Ports: policy.Ports{Protocol: policy.UDP, First: taskPort, Last: taskPort}}
	for _, n := range l.nodes {
		s := policy.State{IngressVNI: meshVNI}
		for i, c := range l.tasks {
			s.Workloads = append(s.Workloads, &policy.Workload{
				ID: fmt.Sprint(i), Kind: policy.Service, Name: fmt.Sprint(i), Policy: policy.Policy{From: policy.Side{Closed: i >= 2, Rules: []policy.Rule{rule}}},
				Addresses: []policy.Address{{VNI: userVNI, Addr: c.user, Task: c.ns, Local: c.node == n}},
			})
		}
		l.ask(n, request{Filter: &filterCall{Set: &s}})
		defer l.ask(n, request{Filter: &filterCall{Set: &policy.State{}}})
	}
	l.reaches(l.tasks[1], groups[0], 10, l.tasks[0])
	l.reaches(l.tasks[0], groups[0], 9001, l.tasks...)
}

func (l *multicastLab) survivesRestarts() {
	n := l.nodes[1]
	first, err := l.relayOf(n)
	l.check(err)
	for _, step := range []func(){n.kill, func() { l.start(n) }, l.settle} {
		step()
		l.allReachAll()
	}
	if pid, err := l.relayOf(n); pid != first {
		l.t.Fatalf("the relay is process %d (%v) after a restart, want still %d", pid, err, first)
	}
	l.check(unix.Kill(first, unix.SIGKILL))
	eventually.True(l.t, "another relay runs", func() bool { pid, _ := l.relayOf(n); return !slices.Contains([]int{0, first}, pid) })
	l.dropped(n, "") // waits until it has its state
	l.allReachAll()
}

func (l *multicastLab) dropped(n *node, reason string) uint64 {
	return l.ask(n, request{Stats: true}).Drops[reason]
}

// relayOf returns the process ID of a node's relay.
func (l *multicastLab) relayOf(n *node) (int, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	l.check(err)
	defer unix.Close(fd)
	if err := unix.Connect(fd, &unix.SockaddrUnix{Name: filepath.Join(n.dir, "multicast.sock")}); err != nil {
		return 0, err
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	return int(peer.Pid), err
}

// sharedFilter gives the relay the states of a filter, as meshd does.
type sharedFilter struct {
	policy.Filter
	relay *multicast.Client
}

func (f sharedFilter) Set(s policy.State, grants []policy.Grant) error {
	f.relay.SetPolicy(s)
	return f.Filter.Set(s, grants)
}
