package overlay

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/test/support/eventually"
)

// A container must not fill the node's neighbour table, which all devices share, by ARP requests from invented
// addresses.
func TestARPAddsNoNeighbours(t *testing.T) { onEachDriver(t, testARPAddsNoNeighbours) }

func testARPAddsNoNeighbours(t *testing.T, _ Driver, env ...string) {
	l := newLab(t, 1, env...)
	n := l.nodes[0]
	c := n.container().process().join(meshNetwork(), "10.255.0.2")
	l.settle(c)
	l.pings(c.ns, "10.255.0.1")
	mac := l.mac(c.ns)
	request := func(from byte) []byte {
		frame := append([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, mac...)
		frame = append(frame, 0x08, 0x06, 0, 1, 8, 0, 6, 4, 0, 1)
		frame = append(append(frame, mac...), 10, 99, 0, from)
		return append(frame, 0, 0, 0, 0, 0, 0, 10, 255, 0, 1)
	}
	for i := range byte(8) {
		l.injectFrame(c.ns, request(i+1))
	}
	l.pings(c.ns, "10.255.0.1") // the node has processed the requests before it
	if table := l.ip(n.ns, "neigh"); strings.Contains(table, "10.99.0.") {
		t.Errorf("the node has invented neighbours:\n%s", table)
	}
}

// All namespaces of a machine share the kernel's neighbour tables. A container must not fill them by contacting many addresses,
// so its entries are in the state NUD_NOARP, which the kernel evicts as soon as it needs the space.
func TestContainersNeighboursMakeRoom(t *testing.T) {
	onEachDriver(t, testContainersNeighboursMakeRoom)
}

func testContainersNeighboursMakeRoom(t *testing.T, d Driver, env ...string) {
	l := newLab(t, 1, env...)
	n := l.nodes[0]
	c := n.container().process().join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2").join(meshNetwork(), "10.255.0.2")
	older := n.container().process().join(userNetwork(1), "10.0.1.3", "fd00:0:0:1::3").join(meshNetwork(), "10.255.0.3")
	l.settle(c, older)
	if d == DriverEBPF {
		l.adoptWithARP(older)
	}
	for _, from := range []*container{c, older} {
		l.addressed(from)
		for _, to := range []string{"10.0.1.77", "10.0.1.78", "[fd00:0:0:1::77]", "[fd00:0:0:1::78]", "[fe80::77%eth0]"} {
			conn, err := dial(from.ns, "udp", to+":9", patience)
			if err != nil {
				continue // no link-local address
			}
			_, _ = conn.Write([]byte("hello"))
			conn.Close()
		}
		table := l.ip(from.ns, "neigh", "show", "nud", "all")
		if others := l.ip(from.ns, "neigh", "show", "nud", "incomplete", "nud", "reachable", "nud", "stale", "nud", "delay", "nud", "probe", "nud", "failed"); others != "" {
			t.Errorf("neighbours that the kernel keeps:\n%s", others)
		}
		if !strings.Contains(table, "10.0.1.77 ") || !strings.Contains(table, "fd00:0:0:1::77 ") {
			t.Errorf("the container has not called others:\n%s", table)
		}
	}
}

// adoptWithARP restarts the node's daemon, which finds a container as earlier versions left it, with ARP enabled.
func (l *lab) adoptWithARP(c *container) {
	l.t.Helper()
	n, router := c.node, routerMAC()
	n.kill()
	for i, a := range c.attach {
		host := link.HostName(a.ID)
		l.ip(c.ns, "link", "set", "eth"+strconv.Itoa(i), "arp", "on")
		l.ip(n.ns, "link", "set", host, "address", net.HardwareAddr(router[:]).String(), "arp", "on")
		if a.Mesh {
			l.ip(n.ns, "neigh", "replace", a.Addrs[0].Addr().String(), "lladdr", a.MAC, "nud", "permanent", "dev", host)
		}
	}
	l.echo(n.ns)
	l.pings(c.ns, "10.255.0.1")
	traffic := l.stream(c.ns, "10.255.0.1")
	traffic.progress(l, 50)
	n.start()
	eventually.True(l.t, "the container asks no more", func() bool { return strings.Count(l.ip(c.ns, "link"), "NOARP") == len(c.attach) })
	traffic.progress(l, 50)
	traffic.end()
	if lost := traffic.lost.Load(); lost > 2 { // the kernel may drop a packet while it disables ARP, once at each end
		l.t.Errorf("%d of %d datagrams lost", lost, traffic.sent.Load())
	}
}
