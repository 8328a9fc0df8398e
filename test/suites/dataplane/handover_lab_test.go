package dataplane

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/meshd/features/floating/handover"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/test/support/eventually"
)

// ownPort is that of a server on each node.
const ownPort = 9000

// movingLab has three nodes with a task each, and an address that the client routes to one of them.
type movingLab struct {
	*lab
	addr netip.Addr
	// cloud drops packets from the address unless the holder sends them.
	cloud  bool
	holder *node
	// accepted has the tasks' ends of TCP connections, by their greetings.
	accepted sync.Map
	open     []carried
}

// carried is an open connection. far is the task's end of a TCP connection.
type carried struct {
	*session
	network string
	far     net.Conn
}

// newMovingLab reads its setup from words: three drivers, and then options.
func newMovingLab(t *testing.T, setup string) *movingLab {
	words := strings.Fields(setup)
	env := func(i int) []string { return []string{"DATAPLANE_TEST_DRIVER=" + words[i]} }
	var common []string
	if slices.Contains(words, "direct") {
		common = []string{"DATAPLANE_TEST_DIRECT=1"}
	}
	l := &movingLab{lab: newMixedLab(t, [2][]string{env(0), env(1)}, common...), addr: netip.MustParseAddr("192.0.2.10")}
	l.faults.Add(1) // the address moves
	l.addNode(env(2))
	l.cloud, l.pairs = slices.Contains(words, "cloud"), slices.Contains(words, "encrypted")
	if common != nil {
		l.transport = overlay.TransportDirect
	}
	if l.dual = slices.Contains(words, "IPv6"); l.dual {
		l.addr = netip.MustParseAddr("2001:db8::10")
	}
	l.change = func(_ *node, s *ipvs.State) {
		s.NodeAddrs = append(s.NodeAddrs, l.addr)
		for i := range s.Services {
			s.Services[i].Algorithm = ipvs.RoundRobin
		}
	}
	l.settle() // so that the tasks get the MTU of their network
	for _, n := range l.nodes {
		l.sh("ip", "netns", "exec", n.ns, "sysctl", "-q", "net.ipv4.conf.all.arp_announce=2")
		l.sh("ip", "-n", n.ns, "addr", "add", l.addr.String(), "dev", "lo", "nodad")
		l.serveOn(n.ns, l.at(ownPort))
		l.serveTask(l.task(n))
	}
	l.settle()
	l.route(l.nodes[0])
	l.tell(l.nodes[0])
	t.Cleanup(l.blame)
	return l
}

// reporting passes the connections of a listener to the test.
type reporting struct {
	net.Listener
	name string
	to   *sync.Map
}

func (r reporting) Accept() (net.Conn, error) {
	c, err := r.Listener.Accept()
	if err == nil {
		r.to.Store(greeting(r.name, c.RemoteAddr()), c)
	}
	return c, err
}

func (l *movingLab) serveTask(c *task) {
	l.check(in(c.ns, func() error {
		listener, err := net.Listen("tcp", fmt.Sprint(":", taskPort))
		if err != nil {
			return err
		}
		l.t.Cleanup(func() { listener.Close() })
		packets, err := net.ListenPacket("udp", fmt.Sprint(":", taskPort))
		if err != nil {
			return err
		}
		l.t.Cleanup(func() { packets.Close() })
		go serveTCP(reporting{listener, c.ns, &l.accepted}, c.ns)
		go serveUDP(packets, c.ns)
		return nil
	}))
}

func (l *movingLab) at(port uint16) string { return netip.AddrPortFrom(l.addr, port).String() }

func (l *movingLab) own(n *node) netip.Addr {
	if l.dual {
		return n.six
	}
	return n.addr
}

// route sends the client's packets to a node.
func (l *movingLab) route(to *node) {
	if l.cloud {
		family := map[bool]string{false: "ip", true: "ip6"}[l.dual]
		mac := strings.Fields(l.sh("ip", "-n", to.ns, "-br", "link", "show", "eth0"))[2]
		l.sh("ip", "netns", "exec", l.client, "nft", fmt.Sprintf("flush ruleset; table inet cloud { chain in { type filter hook input priority 0; %s saddr %s ether saddr != %s drop; }; }", family, l.addr, mac))
	}
	l.sh("ip", "-n", l.client, "route", "replace", l.addr.String(), "via", l.own(to).String())
}

func (l *movingLab) do(n *node, what string, peer *node) (draining bool) {
	l.t.Helper()
	q := handoverCall{Self: n.addr.String(), Addr: l.addr, Do: what, Place: handover.Place{Holder: l.holder.addr.String(), Hook: l.cloud}, Ingress: protocol.Network{Ingress: true}}
	if peer != nil {
		q.Peer = peer.addr.String()
	}
	for _, c := range l.tasks {
		id := c.node.addr.String()
		q.Nodes, q.Place.Candidates = append(q.Nodes, protocol.Node{ID: id, DataAddr: c.node.addr}), append(q.Place.Candidates, id)
		q.Ingress.Endpoints = append(q.Ingress.Endpoints, protocol.Endpoint{NodeID: id, Egress: l.addr.String(), Addrs: []netip.Addr{c.mesh, c.six}})
	}
	return l.ask(n, request{Handover: &q}).Draining
}

// tell names the holder to all running daemons.
func (l *movingLab) tell(holder *node) {
	l.holder = holder
	for _, n := range l.nodes {
		if n.cmd.ProcessState == nil {
			l.do(n, "", nil)
		}
	}
}

// move hands the address over. It opens connections in the middle, which the first transfer has missed.
func (l *movingLab) move(to *node) {
	from := l.holder
	l.do(to, "prepare", from)
	l.toTasks("tcp")
	l.do(to, "take", nil)
	l.route(to)
	l.do(from, "release", to)
	l.tell(to)
}

func (l *movingLab) connect(network, from, to string) carried {
	l.t.Helper()
	s, err := dial(l.client, network, from, to)
	l.check(err)
	l.t.Cleanup(func() { s.Close() })
	c := carried{session: s, network: network}
	if far, ok := l.accepted.Load(greeting(s.server, net.TCPAddrFromAddrPort(s.seen))); ok && network == "tcp" {
		c.far = far.(net.Conn)
	}
	return c
}

// toTasks opens a connection to each task.
func (l *movingLab) toTasks(network string) {
	l.t.Helper()
	for range l.tasks {
		l.open = append(l.open, l.connect(network, "", l.at(published)))
	}
}

// withTakenPorts opens a connection to each task that has had one from the same port through another node.
func (l *movingLab) withTakenPorts(other *node) {
	for range l.tasks {
		before := l.connect("tcp", "", netip.AddrPortFrom(l.own(other), published).String())
		before.Close()
		c := l.connect("tcp", before.LocalAddr().String(), l.at(published))
		l.open = append(l.open, c)
	}
}

// works checks a connection. A task sends first.
func (c carried) works() error {
	_ = c.SetDeadline(deadline())
	if c.far != nil {
		_, _ = c.far.Write([]byte("!"))
		if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
			return fmt.Errorf("the task sent first: %w", err)
		}
	}
	if c.network == "tcp" {
		return c.mirrors("tcp", make([]byte, 200_000))
	}
	now := *c.session
	if err := now.mirrors("udp", []byte("hello")); err != nil || now == *c.session {
		return err
	}
	return fmt.Errorf("now %s sees it from %s", now.server, now.seen)
}

func (l *movingLab) allWork(when string) {
	l.t.Helper()
	for i, c := range l.open {
		if err := c.works(); err != nil {
			l.t.Fatalf("%s: connection %d, %s from %s (%s) to %s on %s: %v", when, i, c.network, c.LocalAddr(), c.seen, c.RemoteAddr(), c.server, err)
		}
	}
}

// closeOn closes the connections to the servers in some namespaces.
func (l *movingLab) closeOn(servers ...string) {
	l.open = slices.DeleteFunc(l.open, func(c carried) bool { return slices.Contains(servers, c.server) && c.Close() == nil })
}

func (l *movingLab) drained(n *node) {
	l.t.Helper()
	eventually.Within(time.Minute).Every(50*time.Millisecond).True(l.t, "the drain ends", func() bool { return !l.do(n, "", nil) })
}
