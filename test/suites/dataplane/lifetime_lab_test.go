package dataplane

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/policy"
	"github.com/meshd/meshd/test/support/packets"
)

// lifetimeLab has a service with network policy. The test holds both sockets of each connection.
type lifetimeLab struct {
	*policyLab
	*rand.Rand
	accepted chan serverEnd
	talks    []*talk
	// ended has the addresses of the tasks that have ended.
	ended map[netip.Addr]bool
}

type serverEnd struct {
	conn *net.TCPConn
	task *task
}

// talk is a connection.
type talk struct {
	way, ending    string
	client, server *net.TCPConn
	// port is that of the client, and identifies the connection.
	port uint16
	// caller is nil if the client is no task.
	caller, task *task
	// up and down say in which directions it must still carry data.
	up, down bool
	// doomed says that the server's kernel will drop its socket.
	doomed bool
}

func (c *talk) String() string { return fmt.Sprintf("%s, %s, port %d", c.way, c.ending, c.port) }

func newLifetimeLab(t *testing.T, seed uint64) *lifetimeLab {
	mode := []string{"socket", "packet"}[seed%2]
	l := &lifetimeLab{
		policyLab: &policyLab{lab: newLab(t, "DATAPLANE_TEST_MODE="+mode)},
		Rand:      rand.New(rand.NewPCG(seed, 100)), accepted: make(chan serverEnd), ended: map[netip.Addr]bool{},
	}
	l.dual, l.dualUser = true, true
	l.nft(l.client, `add table inet t; add set inet t vanished { type inet_service; }
		add chain inet t in { type filter hook input priority 0; }; add rule inet t in tcp dport @vanished drop
		add chain inet t out { type filter hook output priority 0; }; add rule inet t out tcp sport @vanished drop`)
	t.Cleanup(func() {
		for _, c := range l.talks {
			_, _ = c.client.Close(), c.server.Close()
		}
	})
	l.addTask(l.nodes[0])
	l.addTask(l.nodes[1])
	l.apply()
	return l
}

// addTask starts a server whose kernel waits only a second for the FIN of a client.
func (l *lifetimeLab) addTask(n *node) {
	l.t.Helper()
	c := l.task(n)
	l.live(c)
	l.sh("ip", "netns", "exec", c.ns, "sysctl", "-qw", "net.ipv4.tcp_fin_timeout=1", "net.ipv4.tcp_max_tw_buckets=0")
	var listener *net.TCPListener
	l.check(in(c.ns, func() (err error) {
		listener, err = net.ListenTCP("tcp", &net.TCPAddr{Port: taskPort})
		return err
	}))
	l.t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.AcceptTCP()
			if err != nil {
				return
			}
			l.accepted <- serverEnd{conn, c}
		}
	}()
}

// apply gives all nodes the current tasks.
func (l *lifetimeLab) apply() {
	l.t.Helper()
	l.settle()
	rules, err := policy.ParseFrom("web, node, outside")
	l.check(err)
	web := &policy.Workload{ID: "web", Kind: policy.Service, Name: "web", Policy: policy.Policy{From: policy.Side{Closed: true, Rules: rules}}}
	l.owners = slices.Repeat([]*policy.Workload{web}, len(l.tasks))
	l.enforce(l.nodes...)
}

// endTask ends a task's container. With goodbye, its kernel closes the connections first, as when a process exits.
func (l *lifetimeLab) endTask(c *task, goodbye bool) {
	l.t.Helper()
	unplug := func() {
		for _, id := range c.attachments {
			l.ask(c.node, request{Detach: id})
		}
	}
	if !goodbye {
		unplug()
	}
	for _, talk := range l.talks {
		if talk.task == c {
			_ = talk.server.Close()
		}
		if talk.caller == c {
			_ = talk.client.Close()
		}
		if talk.task == c || talk.caller == c {
			talk.up, talk.down, talk.doomed = false, false, talk.doomed && talk.task != c
		}
	}
	if goodbye {
		unplug()
	}
	for _, addr := range slices.Concat(c.onMesh(), c.onUser()) {
		l.ended[addr] = true
	}
	l.tasks = slices.DeleteFunc(l.tasks, func(other *task) bool { return other == c })
	l.retired++
}

// open opens a connection on a random way.
func (l *lifetimeLab) open() *talk {
	l.t.Helper()
	v, n, caller := l.IntN(2), l.nodes[l.IntN(2)], l.tasks[l.IntN(len(l.tasks))]
	c, ns, to := &talk{way: "from outside", up: true, down: true}, l.client, netip.AddrPortFrom(n.addrs()[v], published)
	switch l.IntN(6) {
	case 0: // like the HTTP proxy
		c.way, ns = "from the node", n.ns
	case 1:
		c.way, c.caller, ns, to = "to a virtual IP", caller, caller.ns, netip.AddrPortFrom(vips[0], taskPort)
	case 2:
		c.way, c.caller, ns, to = "to a task", caller, caller.ns, netip.AddrPortFrom(l.tasks[l.IntN(len(l.tasks))].onUser()[v], taskPort)
	}
	from := freshPort()
	conn, err := connect(ns, packets.Dialer{Network: "tcp", From: from, To: to.String()})
	if err != nil {
		l.t.Fatalf("connect %s to %s: %v", c.way, to, err)
	}
	end := <-l.accepted
	c.client, c.server, c.task, c.port = conn.(*net.TCPConn), end.conn, end.task, from.Port()
	l.check(c.client.SetKeepAlive(false))
	l.check(c.server.SetKeepAlive(false))
	l.talks = append(l.talks, c)
	l.check(c.works())
	return c
}

// works sends a byte in each direction that must be open.
func (c *talk) works() error {
	for _, direction := range []struct {
		open     bool
		from, to *net.TCPConn
	}{{c.up, c.client, c.server}, {c.down, c.server, c.client}} {
		if !direction.open {
			continue
		}
		_ = direction.to.SetDeadline(deadline())
		_ = direction.from.SetDeadline(deadline())
		if _, err := direction.from.Write([]byte{1}); err != nil {
			return err
		}
		if _, err := io.ReadFull(direction.to, make([]byte, 1)); err != nil {
			return err
		}
	}
	return nil
}

// vanish makes the clients outside neither send nor receive.
func (l *lifetimeLab) vanish(talks []*talk) {
	l.t.Helper()
	for _, c := range talks {
		l.nft(l.client, "add element inet t vanished { %d }", c.port)
	}
}

// giveUpSoon makes the server's kernel drop the connection if it gets no response for a second.
func (l *lifetimeLab) giveUpSoon(c *talk) {
	l.t.Helper()
	l.onSocket(c.server, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(time.Second.Milliseconds()))
	})
	c.doomed = true
}

// triesInVain returns how often the server has repeated a segment, or asked whether a closed window has opened.
func (l *lifetimeLab) triesInVain(c *talk) uint8 {
	l.t.Helper()
	info := l.serverInfo(c)
	return info.Probes + info.Retransmits
}

func (l *lifetimeLab) serverInfo(c *talk) (info *unix.TCPInfo) {
	l.t.Helper()
	l.onSocket(c.server, func(fd int) (err error) {
		info, err = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		return err
	})
	return info
}

func (l *lab) onSocket(c *net.TCPConn, f func(fd int) error) {
	l.t.Helper()
	raw, err := c.SyscallConn()
	l.check(err)
	l.check(raw.Control(func(fd uintptr) { err = f(int(fd)) }))
	l.check(err)
}

// socketsOf returns the ports of both ends of a task's connections, as ss(8) lists them.
func (l *lifetimeLab) socketsOf(c *task) (local, remote map[uint16]bool) {
	l.t.Helper()
	local, remote = map[uint16]bool{}, map[uint16]bool{}
	for line := range strings.Lines(l.sh("ip", "netns", "exec", c.ns, "ss", "--no-header", "--tcp", "--numeric", "state", "connected")) {
		const localField, remoteField = 3, 4
		fields := strings.Fields(line)
		local[netip.MustParseAddrPort(fields[localField]).Port()] = true
		remote[netip.MustParseAddrPort(fields[remoteField]).Port()] = true
	}
	return local, remote
}
