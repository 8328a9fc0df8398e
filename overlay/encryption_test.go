package overlay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/object"
	"github.com/meshd/meshd/overlay/wellknown"
	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/support/eventually"
)

// wireGuardPeer returns a trusted peer with keys of the given epochs.
func wireGuardPeer(addr string, epochs ...uint64) Peer {
	p := Peer{Addr: netip.MustParseAddr(addr), Protection: ProtectionTrusted}
	for _, e := range epochs {
		p.Keys = append(p.Keys, wireguard.PublicKey{Epoch: e, Key: wireguard.Key{byte(e), p.Addr.As4()[3]}, Port: 51820})
	}
	return p
}

func secretNetwork(i byte) Network {
	n := userNetwork(i)
	n.Transport = TransportWireGuard
	return n
}

// A container can fill the disk, where the keys are stored. Nodes acknowledge no changes while Set fails.
func TestKeysThatCannotBeStoredDoNotFailSet(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	ring, err := wireguard.OpenKeyring(filepath.Join(dir, "keys"), 51820)
	if err == nil {
		err = os.WriteFile(dir, nil, 0o600) // where the directory should be
	}
	if err != nil {
		t.Fatal(err)
	}
	o := overlayOn(newFake())
	o.encryption.ring = ring
	if err := o.Set(onePeer("192.0.2.2")); err != nil {
		t.Error(err)
	}
	if keys, _ := o.Keys(); len(keys) != 1 {
		t.Errorf("%d keys", len(keys))
	}
	if err := o.repairOnce(time.Now(), true); !errors.Is(err, wireguard.ErrUnsaved) {
		t.Errorf("Run does not get the error: %v", err)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := o.repairOnce(time.Now(), true); err != nil {
		t.Error(err)
	}
}

func TestDeviceTo(t *testing.T) {
	us := []wireguard.PublicKey{{Epoch: 3}, {Epoch: 2}}
	for what, c := range map[string]struct {
		peer       Peer
		handshakes []uint64
		want       int
	}{
		"old key only":                        {wireGuardPeer("192.0.2.2", 2), []uint64{2}, 102},
		"both, no handshake with the new one": {wireGuardPeer("192.0.2.2", 3, 2), []uint64{2}, 102},
		"both, handshake with the new one":    {wireGuardPeer("192.0.2.2", 3, 2), []uint64{3, 2}, 103},
		"new key only":                        {wireGuardPeer("192.0.2.2", 3), nil, 103},
		"no common key":                       {wireGuardPeer("192.0.2.2", 7), nil, 0},
		"no key":                              {wireGuardPeer("192.0.2.2"), nil, 0},
	} {
		f := hostInfo{keys: us, wireguard: map[string]wgDevice{}}
		for _, k := range us {
			f.wireguard[wireguard.DeviceName(k.Epoch)] = wgDevice{ifindex: 100 + int(k.Epoch), peers: map[wireguard.Key]wireguard.Status{}}
		}
		for _, e := range c.handshakes {
			key, _ := c.peer.key(e)
			f.wireguard[wireguard.DeviceName(e)].peers[key.Key] = wireguard.Status{Handshake: time.Now()}
		}
		if got := f.deviceTo(c.peer); got != c.want {
			t.Errorf("%s: device %d, want %d", what, got, c.want)
		}
		if all, want := f.keysSettled(State{KeyEpoch: 3, Peers: []Peer{c.peer}, Networks: []Network{secretNetwork(1)},
			Endpoints: []Endpoint{{VNI: secretNetwork(1).VNI, Node: c.peer.Addr}}}), len(c.handshakes) != 1; all != want {
			t.Errorf("%s: keys settled: %v", what, all)
		}
	}
}

func TestWireGuardDevices(t *testing.T) {
	a, b := wireGuardPeer("192.0.2.2", 1), wireGuardPeer("192.0.2.3", 1)
	s := State{Local: netip.MustParseAddr("192.0.2.1"), KeyEpoch: 1, Peers: []Peer{a, b}, Networks: []Network{meshNetwork(), secretNetwork(1), userNetwork(2)}, Endpoints: []Endpoint{
		{VNI: 4097, Addr: netip.MustParseAddr("10.0.1.9"), Node: a.Addr}, {VNI: 4098, Addr: netip.MustParseAddr("10.0.2.9"), Node: a.Addr},
		{VNI: 4098, Addr: netip.MustParseAddr("10.0.2.8"), Node: b.Addr}, {VNI: 4096, Addr: netip.MustParseAddr("10.255.0.9"), Node: b.Addr},
	}}
	k := newFake()
	o := overlayOn(k)
	if err := o.Set(s); err != nil {
		t.Fatal(err)
	}
	d := o.encryption.wantDevices(s, hostInfo{})
	if len(d) != 1 || len(d[0].Peers) != 1 || len(d[0].Peers[a.Keys[0].Key].Allowed) != 3 {
		t.Errorf("devices: %+v", d)
	}
	if k.held[object.Endpoint{Key: datapath.EndpointKey{VNI: 4097, Addr: datapath.AddrOf(netip.MustParseAddr("10.0.1.9"))}}] != datapath.EncryptedEndpoint(a.Addr) ||
		k.held[object.Encrypted{VNI: 4097}] != datapath.EncryptedBare || k.held[object.Encrypted{VNI: 4098}] != nil || k.held[object.Cipher{Addr: datapath.AddrOf(b.Addr)}] != nil {
		t.Errorf("held: %v", k.held)
	}
	if keys, _ := o.Keys(); len(keys) != 1 || keys[0].Epoch != 1 {
		t.Errorf("keys: %v", keys)
	}
	s.Networks = s.Networks[:1]
	if err := o.Set(s); err != nil || len(o.encryption.wantDevices(s, hostInfo{})) != 0 {
		t.Errorf("without an encrypted network: %v, %v", o.encryption.wantDevices(s, hostInfo{}), err)
	}
	if err := o.Set(State{}); err != nil {
		t.Fatal(err)
	}
	if keys, _ := o.Keys(); len(keys) != 0 {
		t.Errorf("keys of a node that has left: %v", keys)
	}
}

// The mesh network's packets have clients' addresses. So they are tunnelled inside WireGuard, to a separate
// address of the peer.
func TestEncryptedMeshNetwork(t *testing.T) {
	peer := wireGuardPeer("192.0.2.2", 1)
	peer.ID = "b"
	mesh := meshNetwork()
	mesh.Transport = TransportWireGuard
	task := netip.MustParseAddr("10.255.0.9")
	s := State{ID: "a", Local: netip.MustParseAddr("192.0.2.1"), KeyEpoch: 1, Peers: []Peer{peer}, Networks: []Network{mesh},
		Endpoints: []Endpoint{{VNI: mesh.VNI, Addr: task, Node: peer.Addr}}}
	k := newFake()
	o := overlayOn(k)
	if err := o.Set(s); err != nil {
		t.Fatal(err)
	}
	at := insideAddr("b")
	if at == insideAddr("a") || !wellknown.IsInside(at) {
		t.Errorf("addresses inside: %s, %s", at, insideAddr("a"))
	}
	d := o.encryption.wantDevices(s, hostInfo{})
	if len(d) != 1 || d[0].Addrs[0] != insideAddr("a") || d[0].Peers[peer.Keys[0].Key].Allowed[0] != at {
		t.Errorf("devices: %+v", d)
	}
	for obj, want := range map[object.Key]any{
		object.Cipher{Addr: datapath.AddrOf(peer.Addr)}: datapath.Cipher{Ifindex: 101, Inside: datapath.AddrOf(at)},
		object.Inside{Addr: datapath.AddrOf(at)}:        datapath.AddrOf(peer.Addr),
		object.InsideRoute{To: at}:                      link.Route{Ifindex: 101, Source: insideAddr("a"), First: true},
		object.Encrypted{VNI: mesh.VNI}:                 datapath.EncryptedTunnel,
		object.Endpoint{Key: datapath.EndpointKey{VNI: mesh.VNI, Addr: datapath.AddrOf(task)}}: datapath.TunnelEndpoint(peer.Addr),
	} {
		if k.held[obj] != want {
			t.Errorf("%T: %v, want %v", obj, k.held[obj], want)
		}
	}
	f := hostInfo{mtu: 1500, paths: map[netip.Addr]link.Path{peer.Addr: {MTU: 1500}}}
	if got, limit := innerMTU(s, f, mesh), tunnelLimit(s, f); got != 1500-60-50 || limit != 0 {
		t.Errorf("MTU %d, limit %d", got, limit)
	}
}

// While a pair switches to encryption, the mesh network uses IPv4 inside WireGuard. A peer of release 0.8 uses IPv6 then.
func TestEncryptedMeshNetworkOfSwitchingPair(t *testing.T) {
	peer := wireGuardPeer("192.0.2.2", 1)
	peer.ID = "b"
	mesh := meshNetwork()
	mesh.Transport = TransportWireGuard
	s := State{ID: "a", Local: netip.MustParseAddr("192.0.2.1"), KeyEpoch: 1, Networks: []Network{mesh}}
	k := newFake()
	o := overlayOn(k)
	for _, protection := range []Protection{ProtectionTrusted, ProtectionEncrypted} {
		s.Peers = []Peer{peer}
		s.Peers[0].Protection = protection
		if err := o.Set(s); err != nil {
			t.Fatal(err)
		}
	}
	if p := o.pairs.byID["b"]; p.Encrypts || !p.Switching {
		t.Fatalf("the pair is %+v, want one that begins to switch", p)
	}
	node := datapath.AddrOf(peer.Addr)
	if got, want := k.held[object.Cipher{Addr: node}], (datapath.Cipher{Ifindex: 101, Inside: datapath.AddrOf(insideAddr("b"))}); got != want {
		t.Errorf("the node sends to %v, want %v", got, want)
	}
	if got := k.held[object.Inside{Addr: datapath.AddrOf(insideAddr6("b"))}]; HasIPv6() && got != node {
		t.Errorf("the peer's IPv6 address stands for %v, want %v", got, node)
	}
}

// twoSecret returns two nodes with a container each on an encrypted network.
func twoSecret(t *testing.T) (l *lab, a, b *container) {
	l = encryptedLab(t, false, 2)
	a = l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2")
	b = l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	l.echo(b.ns)
	l.talk(a.ns, "10.0.1.3")
	return l, a, b
}

// The keys change twice during a conversation.
func TestKeyRotation(t *testing.T) {
	l, a, b := twoSecret(t)
	s := l.stream(a.ns, "10.0.1.3")
	s.progress(l, 10)
	for l.epoch = 1; l.epoch <= 2; l.epoch++ {
		l.settle(a, b)
		for i, n := range l.nodes {
			eventually.True(l.t, "both nodes have only the new key", func() bool {
				l.spreadKeys(a, b)
				return len(n.keys) == 1 && n.keys[0].Epoch == l.epoch && strings.Contains(l.ip(n.ns, "link"), wireguard.DeviceName(l.epoch)) &&
					!strings.Contains(l.ip(n.ns, "link"), wireguard.DeviceName(l.epoch+1))
			})
			t.Logf("epoch %d: node %d", l.epoch, i+1)
		}
		s.progress(l, 10)
	}
	s.end()
	if lost := s.lost.Load(); lost != 0 {
		t.Errorf("%d of %d were lost", lost, s.sent.Load())
	}
}

// WireGuard completes a handshake without the daemon, but only the daemon moves packets to the new device.
func TestDaemonEndsDuringKeyRotation(t *testing.T) {
	l, a, b := twoSecret(t)
	living, dying := l.nodes[0], l.nodes[1]
	set := func(n *node) {
		n.ask(request{Op: "set", State: l.stateOf(n, []*container{a, b})})
		n.keys = n.ask(request{Op: "keys"}).Keys
	}
	s := l.stream(a.ns, "10.0.1.3")
	l.epoch = 1
	set(living)
	set(dying)
	dying.kill()
	eventually.True(t, "the other node announces only its new key", func() bool {
		set(living)
		return len(living.keys) == 1
	})
	s.progress(l, 10)
	dying.start()
	eventually.True(t, "the former device is gone", func() bool {
		set(dying)
		set(living)
		return !strings.Contains(l.ip(living.ns, "link"), wireguard.DeviceName(0))
	})
	s.progress(l, 10)
	s.end()
	if lost := s.lost.Load(); lost != 0 {
		t.Errorf("%d of %d were lost", lost, s.sent.Load())
	}
}

func TestEncryptedTrafficDuringRestart(t *testing.T) {
	l, a, b := twoSecret(t)
	s := l.stream(a.ns, "10.0.1.3")
	s.progress(l, 10)
	helper := l.helper(l.nodes[0])
	for _, n := range l.nodes {
		n.kill()
		s.progress(l, 10)
		n.start()
		s.progress(l, 10)
		n.ask(request{Op: "set", State: l.stateOf(n, []*container{a, b})})
	}
	s.progress(l, 10)
	s.end()
	if lost := s.lost.Load(); lost != 0 {
		t.Errorf("%d of %d were lost", lost, s.sent.Load())
	}
	if now := l.helper(l.nodes[0]); now != helper {
		t.Errorf("process of the device: %s, was %s", now, helper)
	}
	// The device is restored after its process was killed, or after it was deleted.
	l.ip(l.nodes[0].ns, "link", "del", wireguard.DeviceName(0))
	l.talk(a.ns, "10.0.1.3")
}

// helper returns the process of a node's WireGuard device, or "" if the kernel provides it.
func (l *lab) helper(n *node) string {
	l.t.Helper()
	out, err := exec.Command("sh", "-c", fmt.Sprintf(`for p in $(ip netns pids %s); do tr '\0' ' ' </proc/$p/cmdline | grep -q ' wireguard mesh-wg' && echo $p; done; true`, n.ns)).Output()
	l.check(err)
	return strings.TrimSpace(string(out))
}

func TestRemovedPeer(t *testing.T) {
	l, a, b := twoSecret(t)
	s := l.stateOf(l.nodes[0], []*container{a, b})
	s.Peers, s.Endpoints = nil, nil
	l.nodes[0].ask(request{Op: "set", State: s})
	l.pingsNot(b.ns, "10.0.1.2")
	l.pingsNot(a.ns, "10.0.1.3")
	l.settle(a, b)
	l.talk(a.ns, "10.0.1.3")
}

// Unencrypted packets for a container on an encrypted network are dropped, regardless of their sender.
func TestUnencryptedPacketsAreDropped(t *testing.T) {
	l, a, b := twoSecret(t)
	l.transport = TransportDirect
	l.settle(a, b)
	n, peer := l.nodes[0], l.nodes[1]
	packets := l.receive(a.ns)
	forged := datagram("10.0.1.3", "10.0.1.2")
	frame := append(append(append([]byte{}, make([]byte, 12)...), 0x08, 0x00), forged...)
	vxlan := append([]byte{8, 0, 0, 0, 0, 0x10, 0x01, 0}, frame...)
	send := func() {
		l.within(peer.ns, func() error {
			c, err := net.Dial("udp", n.addr.String()+":4789")
			if err != nil {
				return err
			}
			defer c.Close()
			_, err = c.Write(vxlan)
			return err
		})
		l.inject(l.world, l.mac(peer.ns), l.mac(n.ns), forged)
	}
	before := n.ask(request{Op: "drops"}).Drops
	eventually.True(l.t, "both packets are dropped and counted", func() bool {
		send()
		now := n.ask(request{Op: "drops"}).Drops
		return now["not-encrypted"] >= before["not-encrypted"]+2
	})
	if packets.arrives() {
		t.Error("the packet was delivered")
	}
	// Without encryption both packets are accepted.
	l.encrypted = false
	l.settle(a, b)
	l.becomesDirect(a.ns, "10.0.1.3")
	eventually.True(l.t, "the test's packets are valid", func() bool { send(); return packets.arrives() })
}

// Inside WireGuard only the mesh network uses the tunnel. For other networks the tunnel would not prove who
// sent a packet.
func TestTunnelInsideWireGuard(t *testing.T) {
	l := encryptedLab(t, false, 2)
	l.encryptedMesh = true
	a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2").join(meshNetwork(), "10.255.0.2")
	b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3").join(meshNetwork(), "10.255.0.3")
	l.settle(a, b)
	l.echo(b.ns)
	l.talk(a.ns, "10.0.1.3")
	packets := l.receive(a.ns)
	to := netip.AddrPortFrom(insideAddr(l.nodes[0].ns), defaultVXLANPort).String()
	before := l.nodes[0].ask(request{Op: "drops"}).Drops["not-encrypted"]
	eventually.True(l.t, "the packet is dropped and counted", func() bool {
		l.throw(l.nodes[1].ns, to, tunnelled(4097, "10.0.1.3", "10.0.1.2"))
		return l.nodes[0].ask(request{Op: "drops"}).Drops["not-encrypted"] > before
	})
	if packets.arrives() {
		t.Error("the packet was delivered")
	}
}

// Packets to a peer without a common key are dropped.
func TestNoCommonKey(t *testing.T) {
	l := encryptedLab(t, false, 2)
	a := l.nodes[0].container().process().join(userNetwork(1), "10.0.1.2")
	b := l.nodes[1].container().process().join(userNetwork(1), "10.0.1.3")
	wire := l.capture(l.nodes[0].ns, [2]string{"10.0.1.2", "10.0.1.3"})
	for _, n := range l.nodes { // the nodes do not have each other's keys
		n.ask(request{Op: "set", State: l.stateOf(n, []*container{a, b})})
	}
	eventually.True(l.t, "packets are dropped and counted", func() bool {
		l.pingsNot(a.ns, "10.0.1.3")
		return l.nodes[0].ask(request{Op: "drops"}).Drops["not-encrypted"] > 0
	})
	if n := wire.Clear(); n != 0 {
		t.Errorf("%d unencrypted packets", n)
	}
	l.settle(a, b)
	l.pings(a.ns, "10.0.1.3")
}

// behindNAT places a masquerading router between the node and the others.
func (l *lab) behindNAT(n *node) {
	l.t.Helper()
	router := l.namespace("nat")
	l.plug(router, "192.0.2.77/24")
	l.ip(n.ns, "link", "del", "eth0")
	l.ip(router, "link", "add", "inside", "type", "veth", "peer", "name", "eth0", "netns", n.ns)
	l.ip(router, "addr", "add", "198.51.100.1/24", "dev", "inside")
	l.ip(router, "link", "set", "inside", "up")
	n.addr = netip.MustParseAddr("198.51.100.9")
	l.ip(n.ns, "addr", "add", n.addr.String()+"/24", "dev", "eth0")
	l.ip(n.ns, "link", "set", "eth0", "up")
	l.ip(n.ns, "route", "add", "default", "via", "198.51.100.1")
	l.within(router, func() error {
		l.sh("sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward")
		l.sh("nft", "add table ip nat; add chain ip nat post { type nat hook postrouting priority 100; }; add rule ip nat post oifname eth0 masquerade")
		return nil
	})
	for _, other := range l.nodes {
		if other != n { // the node looks like a remote host, and never answers at its own address
			l.ip(other.ns, "route", "add", "default", "via", worldAddr)
		}
	}
}

func TestNodeBehindNAT(t *testing.T) {
	l := encryptedLab(t, false, 2)
	inside, outside := l.nodes[1], l.nodes[0]
	l.behindNAT(inside)
	a := outside.container().process().join(userNetwork(1), "10.0.1.2")
	b := inside.container().process().join(userNetwork(1), "10.0.1.3")
	l.settle(a, b)
	l.echo(a.ns)
	l.echo(b.ns)
	wire := l.capture(outside.ns, [2]string{"10.0.1.2", "10.0.1.3"})
	l.talk(a.ns, "10.0.1.3")
	l.talk(b.ns, "10.0.1.2")
	l.tellsNothing(wire)
	l.epoch++ // key rotation must also work behind NAT
	l.settle(a, b)
	eventually.True(l.t, "both nodes have only the new key", func() bool {
		l.spreadKeys(a, b)
		return len(inside.keys) == 1 && len(outside.keys) == 1
	})
	l.talk(a.ns, "10.0.1.3")
}
