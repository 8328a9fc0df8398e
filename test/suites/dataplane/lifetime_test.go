package dataplane

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/sockdiag"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
	"github.com/meshd/meshd/test/support/packets"
)

var lifetimeSeeds = flag.Uint64("lifetime.seeds", long.Size[uint64](2, 100), "number of seeds of TestEntriesLiveAsLongAsSockets")

// Random clients end their connections in all ways, while tasks come and go and meshd restarts. Three minutes after the kernels of the
// tasks have dropped a connection, no table may have it. All others must work after an hour of silence.
func TestEntriesLiveAsLongAsSockets(t *testing.T) {
	t.Parallel()
	need.Programs(t, "ss")
	for seed := range *lifetimeSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			l := newLifetimeLab(t, seed)
			defer l.blame()
			for range 3 {
				l.endConnections(30)
				l.disturb()
				l.awaitDoomed()
				l.pass(3)
				l.compareWithSockets()
				l.age(3600)
				l.pass(1)
				l.checkLive()
			}
		})
	}
}

// endings are the ways in which any connection may end, or stay.
var endings = map[string]func(*talk) error{
	"quiet": func(*talk) error { return nil },
	"closed": func(c *talk) error {
		c.up, c.down = false, false
		return errors.Join(c.client.Close(), c.server.Close())
	},
	"reset by the client": func(c *talk) error {
		c.up, c.down = false, false
		return errors.Join(c.client.SetLinger(0), c.client.Close())
	},
	"reset by the server": func(c *talk) error {
		c.up, c.down = false, false
		return errors.Join(c.server.SetLinger(0), c.server.Close())
	},
	"half-closed by the client": func(c *talk) error {
		c.up = false
		return c.client.CloseWrite()
	},
	"half-closed by the server": func(c *talk) error {
		c.down = false
		return c.server.CloseWrite()
	},
	"closed only by the server": func(c *talk) error {
		c.up, c.down, c.doomed = false, false, true
		return c.server.Close()
	},
	"closed only by the client": func(c *talk) error {
		c.up, c.down = false, false
		return c.client.Close()
	},
}

// Only clients outside can vanish. The server may notice that when it writes, or while it waits for room.
const (
	vanished = "vanished"
	unheard  = "vanished before data"
	stalled  = "stalled and vanished"
	rebound  = "continued from another port"
)

func (l *lifetimeLab) endConnections(count int) {
	l.t.Helper()
	var gone []*talk
	for range count {
		c, choices := l.open(), slices.Sorted(maps.Keys(endings))
		if c.way == "from outside" {
			choices = append(choices, vanished, unheard, stalled, rebound)
		}
		c.ending = choices[l.IntN(len(choices))]
		if end := endings[c.ending]; end != nil {
			l.check(end(c))
			continue
		}
		c.up, c.down, gone = false, false, append(gone, c)
	}
	for _, c := range gone {
		if c.ending == stalled {
			l.stall(c)
		}
	}
	l.vanish(gone)
	l.age(10)
	tries := map[*talk]uint8{} // all at once, since the pauses between tries double
	for _, c := range gone {
		tries[c] = l.triesInVain(c)
	}
	for _, c := range gone {
		l.loseClient(c, tries[c])
	}
}

// stall writes until the client's window is closed. On a busy machine, a deadline may pass before anything is written.
func (l *lifetimeLab) stall(c *talk) {
	l.t.Helper()
	data := make([]byte, 16<<20)
	eventually.True(l.t, "the window is closed", func() bool {
		l.check(c.server.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)))
		if _, err := c.server.Write(data); !errors.Is(err, os.ErrDeadlineExceeded) {
			l.t.Fatalf("%v: the write ended with %v", c, err)
		}
		info := l.serverInfo(c)
		return info.Notsent_bytes > 0 && info.Unacked == 0
	})
}

func (l *lifetimeLab) loseClient(c *talk, before uint8) {
	l.t.Helper()
	switch c.ending {
	case stalled:
		eventually.True(l.t, "the server tries again", func() bool { return l.triesInVain(c) > before })
		l.giveUpSoon(c)
	case rebound:
		from, to := netip.MustParseAddrPort(c.client.LocalAddr().String()), netip.MustParseAddrPort(c.client.RemoteAddr().String())
		l.check(in(l.client, func() error { return sockdiag.Tickle(netip.AddrPortFrom(from.Addr(), freshPort().Port()), to) }))
		fallthrough
	case unheard:
		l.giveUpSoon(c)
		l.check(c.server.SetDeadline(deadline()))
		_, err := c.server.Write([]byte("anybody there?"))
		l.check(err)
	}
}

// disturb changes the tasks or restarts a daemon.
func (l *lifetimeLab) disturb() {
	l.t.Helper()
	n, victim := l.nodes[l.IntN(2)], l.tasks[l.IntN(len(l.tasks))]
	event := []string{"nothing", "scale", "update", "kill", "loss of a node"}[l.IntN(5)]
	l.t.Log("event:", event)
	switch event {
	case "scale":
		l.addTask(n)
	case "update", "kill":
		l.addTask(n)
		l.endTask(victim, event == "update")
	case "loss of a node":
		l.addTask(l.nodes[0])
		for _, c := range slices.Clone(l.tasks) {
			if c.node == l.nodes[1] {
				l.endTask(c, false)
			}
		}
	}
	l.apply()
}

// awaitDoomed waits until the kernels have dropped the sockets that they have given up.
func (l *lifetimeLab) awaitDoomed() {
	l.t.Helper()
	for _, server := range l.tasks {
		eventually.Within(time.Minute).Every(200*time.Millisecond).True(l.t, "the servers drop their sockets", func() bool {
			local, remote := l.socketsOf(server)
			return !slices.ContainsFunc(l.talks, func(c *talk) bool {
				closedFirst := c.caller == server && c.ending == "closed only by the client"
				return c.doomed && c.task == server && remote[c.port] || closedFirst && local[c.port]
			})
		})
	}
}

// pass lets minutes pass, with a sweep at the end of each. Now and then a daemon restarts.
func (l *lifetimeLab) pass(minutes int) {
	l.t.Helper()
	for range minutes {
		l.age(61)
		if l.IntN(8) == 0 {
			n := l.nodes[l.IntN(2)]
			n.kill()
			l.start(n)
			l.apply()
		}
		for _, i := range l.Perm(2) {
			l.ask(l.nodes[i], request{Sweep: true})
		}
	}
}

func (l *lifetimeLab) compareWithSockets() {
	l.t.Helper()
	ports := map[uint16]bool{}
	for _, c := range l.tasks {
		local, remote := l.socketsOf(c)
		maps.Copy(ports, local)
		maps.Copy(ports, remote)
	}
	entries := l.entries()
	ofPolicy := func(e entry) bool { return e.table == policyTable }
	if !slices.ContainsFunc(entries, ofPolicy) && slices.ContainsFunc(l.talks, (*talk).needsPolicy) {
		l.t.Error("policy tracks no connection")
	}
	for _, e := range entries {
		i := slices.IndexFunc(l.talks, func(c *talk) bool { return e.ends[0].Port() == c.port || e.ends[1].Port() == c.port })
		switch {
		case i < 0:
			l.t.Errorf("%v, which nobody has opened", e)
		case !ports[l.talks[i].port]:
			l.t.Errorf("%v without a socket: %v", e, l.talks[i])
		case l.ended[e.ends[0].Addr()] || e.table == balancerTable && l.ended[e.ends[1].Addr()]:
			l.t.Errorf("%v of a task that has ended: %v", e, l.talks[i])
		}
	}
	if l.t.Failed() {
		l.t.FailNow()
	}
}

// needsPolicy reports whether the connection is open, and passes the network.
func (c *talk) needsPolicy() bool { return c.up && c.down && c.caller != c.task }

func (l *lifetimeLab) checkLive() {
	l.t.Helper()
	for _, c := range l.talks {
		if err := c.works(); err != nil {
			l.t.Fatalf("%v was cut: %v", c, err)
		}
	}
}

// A task may pass its connections on, as a router or an engine in a container does. They have no socket in its namespace then.
func TestConnectionsWithoutSocketsStay(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	defer l.blame()
	outer, inner := l.task(l.nodes[1]), l.namespace("inner")
	l.live(outer)
	l.settle()
	l.sh("ip", "netns", "exec", outer.ns, "sh", "-ec", `sysctl -qw net.ipv4.ip_forward=1
		ip link add eth2 up type veth peer name eth0 netns $0; ip addr add 172.17.0.1/16 dev eth2
		ip -n $0 link set eth0 up; ip -n $0 addr add 172.17.0.2/16 dev eth0; ip -n $0 route add default via 172.17.0.1`, inner)
	l.nft(outer.ns, "add table ip t; add chain ip t c { type nat hook prerouting priority -100; }; add rule ip t c dnat to 172.17.0.2")
	var listener *net.TCPListener
	l.check(in(inner, func() (err error) {
		listener, err = net.ListenTCP("tcp", &net.TCPAddr{Port: taskPort})
		return err
	}))
	defer listener.Close()
	client, err := connect(l.client, packets.Dialer{Network: "tcp", To: l.nodes[0].published()})
	l.check(err)
	defer client.Close()
	server, err := listener.AcceptTCP()
	l.check(err)
	defer server.Close()
	c := &talk{client: client.(*net.TCPConn), server: server, down: true}
	l.check(c.client.CloseWrite())
	l.check(c.works())
	for range 3 {
		l.age(3600)
		for _, n := range l.nodes {
			l.ask(n, request{Sweep: true})
		}
	}
	if err := c.works(); err != nil {
		t.Errorf("the connection was cut: %v", err)
	}
}

// A task may translate the source of its connections. Its sockets then have other addresses than the tables of the nodes.
func TestConnectionsWithSourceNATStay(t *testing.T) {
	t.Parallel()
	l := newLifetimeLab(t, 1)
	defer l.blame()
	for _, c := range l.tasks { // with one port, connections to the virtual IP and to its task would be the same for that task
		l.nft(c.ns, `add table inet t
			add chain inet t in { type nat hook input priority 100; }; add rule inet t in tcp dport %[1]d snat ip to 198.51.100.7
			add rule inet t in tcp dport %[1]d snat ip6 to 2001:db8:7::7
			add chain inet t out { type nat hook postrouting priority 100; }
			add rule inet t out ip daddr %[2]v tcp dport %[1]d masquerade to :2000-2999
			add rule inet t out tcp dport %[1]d masquerade to :1000-1999`, taskPort, vips[0])
		l.sh("ip", "netns", "exec", c.ns, "sysctl", "-qw", "net.netfilter.nf_conntrack_tcp_timeout_close_wait=3600") // for slow machines
	}
	for range 20 {
		c := l.open()
		l.check(endings["half-closed by the client"](c)) // only such connections are checked while the table has room
		l.check(c.works())
	}
	l.pass(2)
	for _, c := range l.talks {
		if err := c.works(); err != nil {
			t.Errorf("%v was cut: %v", c, err)
		}
	}
}
