package overlay

import (
	"errors"
	"net"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/eventually"
)

// outside returns addresses that a container on internal networks must not reach: those of machines outside,
// of both nodes, and of the gateway.
func (l *lab) outside() []string {
	return []string{
		worldAddr, worldAddr6, l.nodes[0].addr.String(), "2001:db8::1", l.nodes[1].addr.String(), "2001:db8::2", "10.255.0.1", "fd00:255::1",
	}
}

// unreachable fails the test unless TCP to each address ends with "network is unreachable",
// and datagrams and pings are not answered.
func (l *lab) unreachable(ns string, addrs ...string) {
	l.t.Helper()
	for _, to := range addrs {
		c, err := dial(ns, "tcp", net.JoinHostPort(to, "7"), patience)
		if err == nil {
			c.Close()
		}
		if !errors.Is(err, syscall.ENETUNREACH) {
			l.t.Errorf("TCP to %s: %v, want: %v", to, err, syscall.ENETUNREACH)
		}
		if err := udpWithin(ns, to, 8, absence); err == nil {
			l.t.Errorf("UDP to %s is answered", to)
		}
		if err := ping(ns, to, 8, absence); err == nil {
			l.t.Errorf("ping to %s is answered", to)
		}
	}
}

func TestInternalNetworks(t *testing.T) {
	onEachDriver(t, testInternalNetworks)
}

func testInternalNetworks(t *testing.T, d Driver, env ...string) {
	l := newLab(t, 2, env...)
	l.internal = map[uint32]bool{userNetwork(2).VNI: true}
	n := l.nodes[0]
	a := n.container().process().join(meshNetwork(), "10.255.0.2", "fd00:255::2").join(userNetwork(2), "10.0.2.2", second(userNetwork(2), 2))
	b := l.nodes[1].container().process().join(meshNetwork(), "10.255.0.3", "fd00:255::3").join(userNetwork(2), "10.0.2.3", second(userNetwork(2), 3))
	l.settle(a, b)
	l.addressed(a, b)
	for _, ns := range []string{l.world, n.ns, l.nodes[1].ns} {
		l.echo(ns)
	}
	l.pings(a.ns, "10.0.2.3")
	l.pings(a.ns, second(userNetwork(2), 3))
	l.unreachable(a.ns, l.outside()...)
	if drops := n.ask(request{Op: "drops"}).Drops; drops["internal"] == 0 {
		t.Errorf("not counted: %v", drops)
	}

	// The resolver listens at the gateway's address.
	for _, gateway := range []string{"10.255.0.1", "fd00:255::1"} {
		l.within(n.ns, func() error { return answersBack(t, gateway, 53, 54) })
		query, err := dial(a.ns, "udp", net.JoinHostPort(gateway, "53"), patience)
		l.check(err)
		defer query.Close()
		eventually.True(l.t, "the resolver answers at "+gateway, func() bool { return asksOnce(query) == nil })
		other, err := dial(a.ns, "udp", net.JoinHostPort(gateway, "54"), patience)
		l.check(err)
		defer other.Close()
		if asksOnce(other) == nil {
			t.Errorf("port 54 of %s answers", gateway)
		}
	}

	// An ordinary network provides external access for as long as the container is on it.
	a.join(userNetwork(1), "10.0.1.2")
	for _, to := range l.outside() {
		eventually.True(l.t, "on an ordinary network "+to+" answers", func() bool { return ping(a.ns, to, 8, retry) == nil })
	}
	n.ask(request{Op: "detach", ID: a.attach[2].ID})
	l.unreachable(a.ns, l.outside()...)
}

// A restart must not open external access, either for existing containers or for those that start before the
// first state.
func TestInternalNetworksDuringRestart(t *testing.T) {
	onEachDriver(t, testInternalNetworksDuringRestart)
}

func testInternalNetworksDuringRestart(t *testing.T, d Driver, env ...string) {
	l := newLab(t, 2, env...)
	internal := userNetwork(2)
	l.internal = map[uint32]bool{internal.VNI: true}
	n := l.nodes[0]
	// The first container is from an earlier version, which did not store that its network is internal.
	a := n.container().process().join(meshNetwork(), "10.255.0.2").join(internal, "10.0.2.2")
	open := n.container().process().join(meshNetwork(), "10.255.0.4").join(userNetwork(1), "10.0.1.4")
	l.settle(a, open)
	l.echo(l.world)
	l.unreachable(a.ns, worldAddr)
	n.kill()
	l.unreachable(a.ns, worldAddr)
	n.start()
	internal.Internal = true
	b := n.container().process().join(internal, "10.0.2.3").join(meshNetwork(), "10.255.0.3")
	for _, c := range []*container{a, b} {
		l.unreachable(c.ns, worldAddr)
	}
	if err := udp(open.ns, worldAddr, 8); err != nil {
		t.Errorf("a container on an ordinary network: %v", err)
	}
	l.settle(a, b, open)
	for _, c := range []*container{a, b} {
		l.unreachable(c.ns, worldAddr)
	}
	if err := udp(open.ns, worldAddr, 8); err != nil {
		t.Errorf("a container on an ordinary network, with the state: %v", err)
	}
}

// A container may delete its interface on the internal network. The delay before it is restored grows each time.
func TestInternalNetworkWithoutInterface(t *testing.T) {
	onEachDriver(t, func(t *testing.T, _ Driver, env ...string) {
		l := newLab(t, 1, env...)
		l.internal = map[uint32]bool{userNetwork(2).VNI: true}
		n := l.nodes[0]
		a := n.container().process().join(meshNetwork(), "10.255.0.2").join(userNetwork(2), "10.0.2.2")
		s := l.stateOf(n, nil)
		s.Isolated = []string{a.ns}
		n.ask(request{Op: "set", State: s})
		l.echo(l.world)
		l.unreachable(a.ns, worldAddr)
		for range 5 { // after these deletions, the interface is missing for 4 s
			eventually.True(l.t, "the interface is there", func() bool {
				out, err := exec.Command("ip", "-n", a.ns, "-br", "addr", "show", "dev", "eth1").Output()
				return err == nil && strings.Contains(string(out), " UP ") && strings.Contains(string(out), "10.0.2.2")
			})
			l.ip(a.ns, "link", "del", "eth1")
		}
		eventually.True(l.t, "the node notices", func() bool { return len(n.ask(request{Op: "attachments"}).Attachments) == 1 })
		time.Sleep(4 * settleTime)
		l.unreachable(a.ns, worldAddr)
		if got := n.ask(request{Op: "attachments"}).Attachments; len(got) != 1 {
			t.Errorf("the interface was restored too early for this test: %v", got)
		}
	})
}

func TestIsolate(t *testing.T) {
	s := State{Networks: []Network{{VNI: 1, Mesh: true}, {VNI: 2}, {VNI: 3, Internal: true}}, WaysOut: []string{"engine's bridge"}, Isolated: []string{"interface deleted", "connected"}}
	at := func(task string, vni uint32) port {
		return port{Attachment: Attachment{TaskID: task, VNI: vni, Mesh: vni == 1}}
	}
	told := at("internal by the engine", 4)
	told.Internal = true
	ports := []port{
		at("internal", 1), at("internal", 3),
		at("engine's bridge", 1), at("engine's bridge", 3),
		at("ordinary", 1), at("ordinary", 2),
		at("both", 2), at("both", 1), at("both", 3),
		at("mesh alone", 1),
		at("", 1), at("", 3),
		at("internal by the engine", 1), told,
		at("unknown", 1), at("unknown", 5),
		at("interface deleted", 1),
		at("connected", 1), at("connected", 2), at("connected", 3),
	}
	isolate(s, ports)
	var isolated []string
	for _, p := range ports {
		if p.isolated {
			isolated = append(isolated, p.TaskID)
		}
	}
	if want := []string{"internal", "internal by the engine", "interface deleted"}; !slices.Equal(isolated, want) {
		t.Errorf("isolated: %q, want %q", isolated, want)
	}
}

// An ICMP error may quote a connection that its sender is not part of. On internal networks it must not carry data to the other end of such a
// connection.
func TestInternalNetworksWithForgedErrors(t *testing.T) {
	onEachDriver(t, func(t *testing.T, d Driver, env ...string) {
		l := newLab(t, 1, env...)
		l.internal = map[uint32]bool{userNetwork(2).VNI: true}
		n := l.nodes[0]
		a := n.container().process().join(meshNetwork(), "10.255.0.2").join(userNetwork(2), "10.0.2.2")
		l.settle(a)
		var errors4 net.PacketConn
		l.within(l.world, func() (err error) { errors4, err = net.ListenPacket("ip4:icmp", "0.0.0.0"); return err })
		t.Cleanup(func() { _ = errors4.Close() })
		mac := routerMAC()
		node := net.HardwareAddr(mac[:])
		if d == DriverBridge {
			node = l.mac(a.ns)
			eventually.True(l.t, "errors about the container's own connections pass", func() bool { // its port is closed
				return errors.Is(udpWithin(n.ns, "10.255.0.2", 8, absence), syscall.ECONNREFUSED)
			})
		}
		const secret = "what nobody outside may read"
		for range 5 {
			l.injectFrame(l.world, slices.Concat(l.mac(n.ns), l.mac(l.world), []byte{8, 0}, datagram(worldAddr, n.addr.String()))) // makes the node track the connection
			l.inject(a.ns, l.mac(a.ns), node, unreachable("10.255.0.2", worldAddr, append(datagram(worldAddr, n.addr.String()), secret...)))
		}
		_ = errors4.SetReadDeadline(time.Now().Add(absence))
		for buf := make([]byte, 1500); ; {
			size, from, err := errors4.ReadFrom(buf)
			if err != nil {
				return
			}
			if strings.Contains(string(buf[:size]), secret) {
				t.Fatalf("it arrived from %v", from)
			}
		}
	})
}
