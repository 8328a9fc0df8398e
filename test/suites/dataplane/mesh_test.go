package dataplane

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/meshd/meshd/overlay/policy"
)

func (n *node) published() string { return fmt.Sprintf("%s:%d", n.addr, published) }

// A published port answers on every node, wherever the tasks are. The task sees the client's own address.
func TestPublishedPortShowsTheClient(t *testing.T) {
	t.Parallel()
	each(t, testPublishedPortShowsTheClient)
}

func testPublishedPortShowsTheClient(t *testing.T, l *lab) {
	near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
	l.settle()
	l.serve(near.ns, taskPort)
	l.serve(far.ns, taskPort)
	allNodesAnswer(l, near, far)
	l.offloadsOff()
	allNodesAnswer(l, near, far)
	if _, err := call(l.client, "tcp4", net.JoinHostPort(l.nodes[0].addr.String(), "8081"), 1); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a port that is not published: %v", err)
	}
	l.out[near], l.out[far] = true, true
	l.settle()
	if _, err := call(l.client, "tcp4", l.nodes[0].published(), 1); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("without a task: %v", err)
	}
}

// The data path that a node chooses automatically must work on any kernel. make test-long STEP=kernels runs this test on old ones.
func TestChosenDataPathWorks(t *testing.T) {
	t.Parallel()
	l := newLab(t, "DATAPLANE_TEST_DRIVER=auto")
	near, far := l.task(l.nodes[0]), l.task(l.nodes[1])
	l.settle()
	l.serve(near.ns, taskPort)
	l.serve(far.ns, taskPort)
	for _, n := range l.nodes {
		for _, network := range []string{"tcp4", "udp4"} {
			if s, err := call(l.client, network, n.published(), 1000); err != nil || s.seen.Addr().String() != clientAddr {
				t.Errorf("%s by %s: %+v, %v", network, n.addr, s, err)
			}
		}
	}
}

func allNodesAnswer(l *lab, near, far *task) {
	l.t.Helper()
	want := netip.MustParseAddr(clientAddr)
	for _, n := range l.nodes {
		for _, network := range []string{"tcp4", "udp4"} {
			got := map[string]int{}
			for i := range 30 {
				s, err := call(l.client, network, n.published(), 1+i*61)
				l.check(err)
				if s.seen.Addr() != want {
					l.t.Fatalf("%s: the task sees %v, not the client's %v", network, s.seen, want)
				}
				got[s.server]++
			}
			if got[near.ns] < 3 || got[far.ns] < 3 {
				l.t.Errorf("%s: uneven: %v", network, got)
			}
			for _, size := range []int{1450, 8000, 60000} {
				for range 4 {
					_, err := call(l.client, network, n.published(), size)
					l.check(err)
				}
			}
		}
		_, err := call(l.client, "tcp4", n.published(), 4<<20)
		l.check(err)
	}
}

// One client port is used for connections through both nodes at once, to a task on either of them.
func testSameClientPortThroughBothNodes(_ *testing.T, l *lab) {
	for i, home := range l.nodes {
		only := l.task(home)
		l.only(only)
		l.serve(only.ns, taskPort)
		for _, network := range []string{"tcp4", "udp4"} {
			sameClientPort(l, network, 62000+i) // above the ephemeral ports
		}
	}
}

func sameClientPort(l *lab, network string, port int) {
	l.t.Helper()
	var sessions []*session
	for _, n := range l.nodes {
		s, err := dial(l.client, network, fmt.Sprint(clientAddr, ":", port), n.published())
		if err != nil {
			l.t.Fatalf("%s through %s: %v", network, n.addr, err)
		}
		defer s.Close()
		sessions = append(sessions, s)
	}
	for range 3 {
		for i, s := range sessions {
			if err := s.echo(network, 3000); err != nil {
				l.t.Errorf("%s, session %d: %v", network, i, err)
			}
		}
	}
	if a, b := sessions[0].seen, sessions[1].seen; a == b || a.Addr() != b.Addr() {
		l.t.Errorf("%s: the task sees the clients %v and %v", network, a, b)
	}
}

// The node itself reaches published ports by its address and by loopback addresses.
func testPublishedPortFromTheNodeItself(t *testing.T, l *lab) {
	far := l.task(l.nodes[1])
	near := l.task(l.nodes[0])
	l.settle()
	l.serve(far.ns, taskPort)
	l.serve(near.ns, taskPort)
	for _, out := range []*task{near, far} {
		l.out = map[*task]bool{out: true}
		l.settle()
		for _, network := range []string{"tcp", "udp"} {
			for to, peer := range map[string]string{
				l.nodes[0].published():    l.nodes[0].published(),
				"127.0.0.1:8080":          "127.0.0.1:8080",
				"[::ffff:127.0.0.1]:8080": "127.0.0.1:8080",
				"[::1]:8080":              "[::1]:8080",
			} {
				s, err := call(l.nodes[0].ns, network, to, 8000)
				if err != nil {
					t.Errorf("%s %s: %v", network, to, err)
					continue
				}
				if s.seen.Addr() != l.nodes[0].addr || s.RemoteAddr().String() != peer {
					t.Errorf("%s %s: the task sees %v, the client sees %v", network, to, s.seen, s.RemoteAddr())
				}
			}
			if err := unconnected(l.nodes[0].ns, "127.0.0.1:8080"); err != nil {
				t.Errorf("sendto: %v", err)
			}
		}
	}
	s, err := call(l.nodes[1].ns, "tcp4", l.nodes[0].published(), 100)
	if err != nil || s.seen.Addr() != l.nodes[1].addr {
		t.Errorf("from the task's node through the other one: %+v, %v", s, err)
	}
	if _, err := call(far.ns, "tcp4", "127.0.0.1:8080", 1); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("published ports on a container's own loopback address: %v", err)
	}
}

// unconnected sends a datagram from an unconnected socket. The answer must come from the same address.
func unconnected(ns, to string) error {
	if g := guestOf(ns); g != nil {
		return g.errand("unconnected", ns, to)
	}
	var c net.PacketConn
	err := in(ns, func() (err error) {
		c, err = net.ListenPacket("udp4", ":0")
		return err
	})
	if err != nil {
		return err
	}
	defer c.Close()
	s := &session{Conn: c.(*net.UDPConn)}
	if err := s.SetDeadline(deadline()); err != nil {
		return err
	}
	if _, err := c.WriteTo([]byte("x"), net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to))); err != nil {
		return err
	}
	_, from, err := c.ReadFrom(make([]byte, 100))
	if err == nil && from.String() != to {
		err = fmt.Errorf("answer from %s", from)
	}
	return err
}

func testPublishedPortFromContainers(t *testing.T, l *lab) {
	client, near, far := l.task(l.nodes[0]), l.task(l.nodes[0]), l.task(l.nodes[1])
	l.settle()
	for _, c := range []*task{client, near, far} {
		l.serve(c.ns, taskPort)
	}
	for _, only := range []*task{client, near, far} {
		l.out = map[*task]bool{client: true, near: true, far: true}
		delete(l.out, only)
		l.settle()
		for _, network := range []string{"tcp4", "udp4"} {
			for _, n := range l.nodes {
				s, err := call(client.ns, network, n.published(), 3000)
				if err != nil || s.server != only.ns {
					t.Errorf("%s through %s to %s: %+v, %v", network, n.addr, only.mesh, s, err)
				}
			}
		}
	}
}

// Published ports on loopback are balanced by the kernel, also while the daemon is not running.
func TestLoopbackWithoutADaemon(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	far := l.task(l.nodes[1])
	l.settle()
	l.serve(far.ns, taskPort)
	n := l.nodes[0]
	works := func(when string) {
		t.Helper()
		if s, err := call(n.ns, "tcp4", "127.0.0.1:8080", 100); err != nil || s.server != far.ns {
			t.Errorf("%s: %+v, %v", when, s, err)
		}
	}
	works("at first")
	n.kill()
	works("without a daemon")
	l.start(n)
	works("with a new daemon")
	l.settle()
	works("after it took over")
	if links := l.sh("sh", "-c", "ls "+n.dir+"/bpf/ipvs/v*/links"); len(strings.Fields(links)) != 8 {
		t.Errorf("links: %s", links)
	}
	l.blame()
}

// A node and its containers reach a task of that node through another node, although the connection returns with the node's own address.
func TestPublishedPortLeadsBack(t *testing.T) {
	t.Parallel()
	l := newPolicyLab(t, policySetups()[0])
	defer l.blame()
	home, server := l.nodes[0], l.tasks[0]
	l.sh("ip", "netns", "exec", home.ns, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
	l.offloadsOff()
	for v, other := range l.nodes[1].addrs() {
		for _, ns := range []string{home.ns, server.ns, l.tasks[2].ns} {
			l.serves(server, ns, home.addrs()[v], other)
		}
	}
	l.assign("none", "", "", "")
	l.enforce(l.nodes...)
	for _, other := range l.nodes[1].addrs() {
		for _, p := range []policy.Protocol{policy.TCP, policy.UDP} {
			l.expect(false, l.tasks[2].ns, p, netip.AddrPortFrom(other, published))
		}
	}
}
