package overlay

import (
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"testing"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/nft/bridge"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/test/support/eventually"
	"github.com/meshd/meshd/test/support/need"
)

// restart restarts a node's process with another environment.
func (n *node) restart(env ...string) {
	n.lab.t.Helper()
	n.kill()
	n.env = env
	n.start()
}

func TestMixedDrivers(t *testing.T) {
	parallel(t)
	for name, six := range map[string]bool{"over IPv4": false, "over IPv6": true} {
		t.Run(name, func(t *testing.T) {
			l := newLabOn(t, six, 2)
			l.nodes[1].restart(onBridge)
			a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2")
			b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3", "fd00:0:0:1::3")
			other := l.nodes[1].container().join(userNetwork(2), "10.0.2.4")
			l.settle(a, b, other)
			l.addressed(a, b)
			for from, to := range map[*container]*container{a: b, b: a} {
				l.echo(to.ns)
				for _, p := range to.attach[0].Addrs {
					l.pings(from.ns, p.Addr().String())
					if _, err := tcp(from.ns, p.Addr().String(), 1<<20); err != nil {
						t.Errorf("TCP to %s: %v", p, err)
					}
					if err := udp(from.ns, p.Addr().String(), 20000); err != nil {
						t.Errorf("UDP to %s: %v", p, err)
					}
				}
			}
			l.pingsNot(a.ns, "10.0.2.4")
			l.pingsNot(other.ns, "10.0.1.2")
		})
	}
}

// A node that is restarted with another driver adopts the state of the previous one. Its containers notice
// only a pause, and no object of the old driver remains.
func TestSwitchDriver(t *testing.T) {
	l := newLab(t, 2)
	n := l.nodes[0]
	a := n.container().process().join(userNetwork(1), "10.0.1.2", "fd00:0:0:1::2").join(meshNetwork(), "10.255.0.2")
	b := l.nodes[1].container().join(userNetwork(1), "10.0.1.3", "fd00:0:0:1::3")
	works := func(way string) {
		l.settle(a, b)
		for _, to := range []string{"10.0.1.3", "fd00:0:0:1::3", "10.255.0.1", worldAddr} {
			eventually.True(l.t, way+": "+to+" answers", func() bool { return ping(a.ns, to, 8, absence) == nil })
		}
		eventually.True(l.t, way+": the node reaches its container", func() bool { return ping(n.ns, "10.255.0.2", 8, absence) == nil })
	}
	l.addressed(a, b)
	works("before the switch")
	n.restart(onBridge)
	works("without eBPF")
	if hooks := n.hooks("*"); len(hooks) > 0 {
		t.Errorf("programs are left: %v", hooks)
	}
	n.restart()
	works("with eBPF again")
	if left := n.hasEdge(); left {
		t.Error("the packet filter's rules are left")
	}
}

// hasEdge reports whether DriverBridge's rules exist.
func (n *node) hasEdge() (there bool) {
	n.lab.t.Helper()
	n.lab.within(n.ns, func() (err error) { _, _, there, err = bridge.EdgeOf(); return err })
	return there
}

func TestDriftIsRepairedByBridge(t *testing.T) {
	l := newLab(t, 2, onBridge)
	n := l.nodes[0]
	a := n.container().process().join(meshNetwork(), "10.255.0.2").join(userNetwork(1), "10.0.1.2")
	b := l.nodes[1].container().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	l.pings(a.ns, "10.0.1.3")
	host := "mv" + a.attach[1].ID[:12]
	works := func() bool { return ping(a.ns, "10.0.1.3", 8, absence) == nil }
	deleteIngressRule := func() {
		l.sh("ip", "netns", "exec", n.ns, "sh", "-c", "nft delete table netdev meshd_arrive || tc filter del dev mesh-vx0 ingress")
	}
	for what, d := range map[string]drift{
		"tunnel deleted":          {"tunnel", func() { l.ip(n.ns, "link", "del", "mesh-vx0") }, works},
		"route to a peer deleted": {"route", func() { l.ip(n.ns, "route", "del", "10.0.1.3", "table", "109") }, works},
		"route redirected":        {"route", func() { l.ip(n.ns, "route", "replace", "10.0.1.3", "dev", "eth0", "proto", "109", "table", "109") }, works},
		"route to a container":    {"route", func() { l.ip(n.ns, "route", "del", "10.0.1.2", "table", "109") }, works},
		"rule deleted":            {"route", func() { l.ip(n.ns, "rule", "del", "pref", "109") }, works},
		"container's MAC changed": {"interface", func() { l.ip(n.ns, "link", "set", host, "address", "02:42:00:00:00:99") }, works},
		"ARP enabled":             {"interface", func() { l.ip(n.ns, "link", "set", host, "arp", "on") }, works},
		"interface deleted":       {"interface", func() { l.ip(n.ns, "link", "del", host) }, works},
		"rules flushed":           {"rules", func() { l.nft(n, "flush ruleset") }, works},
		"chain flushed":           {"rules", func() { l.nft(n, "flush chain inet meshd_edge arrive") }, works},
		"ingress rule deleted":    {"rules", deleteIngressRule, works},
		"allowed sources deleted": {"interface", func() { l.nft(n, "flush set inet meshd_edge addrs4") }, works},
		"peers deleted":           {"peer", func() { l.nft(n, "flush set inet meshd_edge peers4") }, works},
		"neighbour deleted":       {"neighbour", func() { l.ip(n.ns, "neigh", "del", "10.0.1.2", "dev", host) }, works},
		"marks deleted":           {"peer", func() { l.nft(n, "flush map inet meshd_edge marks4") }, works},
		"up nodes deleted":        {"peer", func() { l.nft(n, "flush set inet meshd_edge up") }, works},
		"mark changed": {"peer", func() {
			l.nft(n, "flush map inet meshd_edge marks4; add element inet meshd_edge marks4 { 192.0.2.2 : 0x6d123456 }")
		}, works},
	} {
		if !n.repairs(what, d) {
			break
		}
	}
}

func TestWantBridge(t *testing.T) {
	peer := netip.MustParseAddr("192.0.2.7")
	s := State{
		Local: netip.MustParseAddr("192.0.2.1"), Peers: []Peer{{ID: "p", Addr: peer, Transport: TransportDirect}}, Networks: []Network{meshNetwork(), userNetwork(1)},
		Endpoints: []Endpoint{{VNI: 4097, Addr: netip.MustParseAddr("10.0.1.9"), Node: peer}},
	}
	marks := nodeMarks{peer: 0x6d000207}
	f := hostInfo{active: true, tunnel: 3, ports: []port{testPort(false)}, marks: marks}
	w := wantBridge(s, f)
	for what, ok := range map[string]bool{
		"the peer":                      w[object.Node{Addr: peer}] == uint32(0x6d000207),
		"the route to its container":    w[object.HopTo(netip.MustParseAddr("10.0.1.9"))] == link.Hop{Ifindex: 3, Node: peer, VNI: 4097},
		"the route to our container":    w[object.HopTo(netip.MustParseAddr("10.0.1.2"))] == link.Hop{Ifindex: 7},
		"unused addresses":              w[object.Hop{Key: link.HopKey{Table: link.Table, To: netip.MustParsePrefix("10.0.1.0/24")}}] == link.Hop{},
		"the return route":              w[object.Hop{Key: link.HopKey{Table: 0x6d000207, To: netip.MustParsePrefix("0.0.0.0/0")}}] == link.Hop{Ifindex: 3, Node: peer, VNI: 4096},
		"it is up":                      w[object.Up{Mark: 0x6d000207}] != nil,
		"the rule for the return route": w[object.Rule{Rule: link.MarkRule(false, 0x6d000207)}] != nil,
		"no direct frames":              w[object.OnLink{}] == nil,
		"no tunnel, no ingress rule":    wantBridge(s, hostInfo{active: true})[object.Arrive{}] == nil,
	} {
		if !ok {
			t.Errorf("%s is missing: %v", what, w)
		}
	}
	s.Peers[0].Down = true
	if wantBridge(s, f)[object.Up{Mark: 0x6d000207}] != nil {
		t.Error("a down node still counts as up")
	}
}

// A node can state an address with any zone. The kernel does not keep it, so the objects must not have it.
func TestWantBridgeWithoutZones(t *testing.T) {
	want := func(node string) object.Set {
		peer := Peer{ID: "p", Addr: netip.MustParseAddr(node)}
		s := State{
			Local: netip.MustParseAddr("fe80::1"), Peers: []Peer{peer}, Networks: []Network{meshNetwork(), userNetwork(1)},
			Endpoints: []Endpoint{{VNI: 4097, Addr: netip.MustParseAddr("10.0.1.9"), Node: peer.Addr}},
		}
		return wantBridge(s, hostInfo{active: true, tunnel: 3, marks: nodeMarks{}.assign(nil, s.Peers)})
	}
	if with, without := want("fe80::7%eth1"), want("fe80::7"); !maps.Equal(with, without) {
		t.Errorf("with a zone %v, without %v", with, without)
	}
}

func TestChoose(t *testing.T) {
	if _, _, err := Choose("fast"); err == nil {
		t.Error("an unknown driver was accepted")
	}
	need.Kernel(t, need.LightweightTunnels)
	for mode, want := range map[Driver]Driver{"": DriverEBPF, DriverAuto: DriverEBPF, DriverEBPF: DriverEBPF, DriverBridge: DriverBridge} {
		d, why, err := Choose(mode)
		if err != nil || d != want || why == "" {
			t.Errorf("%q: %s because %q, %v", mode, d, why, err)
		}
	}
}

// A switch to the other driver may fail, or the process may die meanwhile. Until its rules exist, the programs isolate containers.
func TestFailedSwitchKeepsIsolation(t *testing.T) {
	need.Kernel(t, need.LightweightTunnels)
	l := newLab(t, 1)
	n := l.nodes[0]
	a := n.container().process().join(meshNetwork(), "10.255.0.2")
	b := n.container().process().join(meshNetwork(), "10.255.0.3")
	l.settle(a, b)
	l.pings(a.ns, "10.255.0.1")
	n.kill()
	l.within(n.ns, func() error {
		k, err := openKernel(Config{RunDir: n.dir, Driver: DriverBridge, Logger: slog.New(slog.DiscardHandler)}.withDefaults())
		if err != nil {
			return err
		}
		return k.close()
	})
	router := routerMAC()
	packets := l.receive(b.ns)
	for range 3 {
		l.inject(a.ns, l.mac(a.ns), net.HardwareAddr(router[:]), datagram("10.255.0.2", "10.255.0.3"))
	}
	if packets.arrives() {
		t.Error("containers reach each other on the mesh network")
	}
}
