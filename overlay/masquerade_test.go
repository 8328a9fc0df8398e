package overlay

import (
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// iptables runs a command in the node's namespace, and returns its output.
func (n *node) iptables(args string) (out string) {
	n.lab.t.Helper()
	n.lab.within(n.ns, func() error { out = n.lab.sh("iptables-nft", strings.Fields(args)...); return nil })
	return out
}

func TestDockerUserRules(t *testing.T) {
	onEachDriver(t, testContainersReachTheWorldThroughDockersFirewall)
}

func testContainersReachTheWorldThroughDockersFirewall(t *testing.T, d Driver, env ...string) {
	l := newLab(t, 1, env...)
	n := l.nodes[0]
	a := n.container().join(meshNetwork(), "10.255.0.2")
	l.settle(a)
	l.echo(l.world)
	reaches := func() bool { return ping(a.ns, worldAddr, 8, absence) == nil }
	ours := func(chain string) int { return strings.Count(n.iptables("-S "+chain), "meshd") }
	l.pings(a.ns, worldAddr)
	// The node may react before a ping is lost, so the test waits for its rules and not for the outage.
	n.iptables("-P FORWARD DROP")
	eventually.True(l.t, "our rules are in FORWARD", func() bool { return ours("FORWARD") > 0 && reaches() })
	n.iptables("-N DOCKER-USER")
	n.iptables("-A FORWARD -j DOCKER-USER")
	n.iptables("-A DOCKER-USER -j RETURN")
	eventually.True(l.t, "our rules move to DOCKER-USER", func() bool { return ours("FORWARD") == 0 && ours("DOCKER-USER") > 0 && reaches() })
	if _, err := tcp(a.ns, worldAddr, 1<<16); err != nil {
		t.Errorf("TCP to the world: %v", err)
	}
	rules := ours("DOCKER-USER")
	restored := func() bool { return ours("DOCKER-USER") == rules && reaches() }
	n.iptables("-D DOCKER-USER 1")
	eventually.True(l.t, "a deleted rule is restored", restored)
	n.iptables("-F DOCKER-USER")
	eventually.True(l.t, "all rules are restored", restored)

	// The rules do not open containers to the world, and what the host denies stays denied.
	l.ip(l.world, "route", "add", "10.255.0.2", "via", n.addr.String())
	l.pingsNot(l.world, "10.255.0.2")
	n.iptables("-I DOCKER-USER -d " + worldAddr + " -j DROP")
	l.pingsNot(a.ns, worldAddr)

	n.ask(request{Op: "set", State: State{}})
	if left := n.iptables("-S DOCKER-USER"); strings.Contains(left, "meshd") || !strings.Contains(left, "-d "+worldAddr) {
		t.Errorf("rules remain:\n%s", left)
	}
}

// DNS queries of containers must not use entries of the node's connection tracking table. Other packets do,
// unless they are answers.
func TestQueriesAreNotTracked(t *testing.T) {
	l := newLab(t, 1)
	n := l.nodes[0]
	a := n.container().join(meshNetwork(), "10.255.0.2", "fd00:255::2")
	l.settle(a)
	l.addressed(a)
	for _, gateway := range []string{"10.255.0.1", "fd00:255::1"} {
		l.within(n.ns, func() error { return answersBack(t, gateway, 53, 54) })
		for _, port := range []string{"54", "53"} { // port 54 comes first, so that tracking is already active for port 53
			c, err := dial(a.ns, "udp", net.JoinHostPort(gateway, port), patience)
			l.check(err)
			defer c.Close()
			eventually.True(l.t, "an answer from "+gateway+", port "+port, func() bool { return asksOnce(c) == nil })
		}
		if n.tracked("54") == 0 {
			t.Errorf("%s: other packets are not tracked either, so the test proves nothing", gateway)
		}
		if rows := n.tracked("53"); rows != 0 {
			t.Errorf("%s: %d entries for queries", gateway, rows)
		}
	}
}

// The resolver counts a container's queries by their source address. Only the overlay's devices check that, so
// it gets no queries from others.
func TestQueriesOfOtherContainers(t *testing.T) { onEachDriver(t, testQueriesOfOtherContainers) }

func testQueriesOfOtherContainers(t *testing.T, _ Driver, env ...string) {
	l := newLab(t, 1, env...)
	n := l.nodes[0]
	a := n.container().process().join(meshNetwork(), "10.255.0.2", "fd00:255::2")
	l.settle(a)
	l.addressed(a)
	engine := l.onEngine(n)
	for gateway, forged := range map[string]string{"10.255.0.1": "10.255.0.2", "fd00:255::1": "fd00:255::2"} {
		to := net.JoinHostPort(gateway, "53")
		var queries receiver
		l.within(n.ns, func() (err error) { queries.c, err = net.ListenPacket("udp", to); return err })
		defer queries.c.Close()
		queries.comes(l, func() { l.throw(a.ns, to, []byte("query")) })
		queries.comes(l, func() { l.throw(n.ns, to, []byte("query")) })
		l.throw(engine, to, []byte("query"))
		if queries.arrives() {
			t.Errorf("%s: a query of a container on the engine's network arrives", gateway)
		}
		l.ip(engine, "addr", "add", forged, "dev", "lo", "nodad")
		l.within(engine, func() error {
			c, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(forged)}, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to)))
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Write([]byte("query"))
			return err
		})
		if queries.arrives() {
			t.Errorf("%s: a query with the address of another container arrives", gateway)
		}
	}
}

// Each connection in the tunnel has its own outer source port, which nodes must not track. Other packets
// between nodes are tracked.
func TestTunnelIsNotTracked(t *testing.T) {
	parallel(t)
	for name, six := range map[string]bool{"over IPv4": false, "over IPv6": true} {
		t.Run(name, func(t *testing.T) {
			l := newLabOn(t, six, 2)
			a := l.nodes[0].container().join(meshNetwork(), "10.255.0.2").join(userNetwork(1), "10.0.1.2")
			b := l.nodes[1].container().join(userNetwork(1), "10.0.1.3")
			l.settle(a, b)
			l.within(l.nodes[1].ns, func() error { return answersBack(t, l.nodes[1].addr.String(), 54) })
			l.within(b.ns, func() error { return answersBack(t, "10.0.1.3", 54) })
			for range 20 {
				for from, to := range map[string]string{l.nodes[0].ns: l.nodes[1].addr.String(), a.ns: "10.0.1.3"} {
					c, err := dial(from, "udp", net.JoinHostPort(to, "54"), patience)
					l.check(err)
					defer c.Close()
					eventually.True(l.t, "an answer from "+to, func() bool { return asksOnce(c) == nil })
				}
			}
			for _, n := range l.nodes {
				if n.tracked("54") == 0 {
					t.Errorf("%s: other packets are not tracked either, so the test proves nothing", n.ns)
				}
				if rows := n.tracked("4789"); rows != 0 {
					t.Errorf("%s: %d entries for tunnelled packets", n.ns, rows)
				}
			}
		})
	}
}

// tracked counts the connection tracking entries for a port.
func (n *node) tracked(port string) (rows int) {
	n.lab.t.Helper()
	n.lab.within(n.ns, func() error {
		table, err := os.ReadFile("/proc/thread-self/net/nf_conntrack")
		rows = strings.Count(string(table), "dport="+port+" ")
		return err
	})
	return rows
}

// answersBack opens UDP sockets that echo what they receive, until the test ends.
func answersBack(t *testing.T, addr string, ports ...int) error {
	for _, port := range ports {
		conn, err := net.ListenPacket("udp", net.JoinHostPort(addr, strconv.Itoa(port)))
		if err != nil {
			return err
		}
		t.Cleanup(func() { conn.Close() })
		go func() { // ends with its socket
			buffer := make([]byte, 100)
			for {
				n, from, err := conn.ReadFrom(buffer)
				if err != nil {
					return
				}
				conn.WriteTo(buffer[:n], from)
			}
		}()
	}
	return nil
}

func asksOnce(c net.Conn) error {
	if _, err := c.Write([]byte("query")); err != nil {
		return err
	}
	if err := c.SetReadDeadline(time.Now().Add(retry)); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 100))
	return err
}
