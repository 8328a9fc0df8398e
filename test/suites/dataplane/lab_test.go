package dataplane

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/wireguard"
	"github.com/meshd/meshd/test/support/long"
	"github.com/meshd/meshd/test/support/need"
)

const (
	meshVNI    = 4096
	userVNI    = 4097
	vip        = "10.0.1.200"
	clientAddr = "192.0.2.100"
	clientSix  = "2001:db8::100"
	published  = 8080
	// taskPort is the port on which servers listen. It differs from the published port, so that the test detects a missing translation.
	taskPort = 7000
)

var userSubnetSix = netip.MustParsePrefix("fd01::/64")

// lab has two nodes with containers, and a client outside. All are connected by a bridge.
type lab struct {
	t      *testing.T
	seq    int
	hub    string
	client string
	nodes  []*node
	tasks  []*task
	env    []string
	// owner is the test that created the lab. retired counts the containers of its finished subtests, see share.
	owner   *testing.T
	retired int
	// pause is the time between the messages of a stream.
	pause time.Duration
	// out contains the tasks that are not backends.
	out map[*task]bool
	// spread may change the load balancing of the virtual IP.
	spread func(*ipvs.Service)
	// change may change the load balancer's state of a node.
	change func(*node, *ipvs.State)
	// dual adds IPv6 to the mesh network. encrypted encrypts it with WireGuard.
	dual, encrypted bool
	// dualUser and encryptedUser do the same for the user network.
	dualUser, encryptedUser bool
	// pairs encrypts everything between the nodes, as in a swarm without trusted subnets.
	pairs bool
	// internal makes the user network internal.
	internal bool
	// multicast gives the user network that option.
	multicast bool
	// transport is how the nodes send each other packets, or empty for the tunnel.
	transport overlay.Transport
	// resolver is the port of the nodes' resolvers, or zero for 53.
	resolver uint16
	// If limited is set, the balancers refuse packets that do not fit into the tunnel, as in meshd. A first long datagram is lost then.
	limited bool
	// faults counts the reasons for which a path may not be healthy now. SYNs may be lost then.
	faults atomic.Int32
}

type node struct {
	*daemon
	ns, dir   string
	addr, six netip.Addr
	// env is added to the lab's.
	env []string
	// keys contains its public WireGuard keys.
	keys []wireguard.PublicKey
	// guest is the virtual machine of the node and its containers, or nil.
	guest *guest
}

// task is a container on the mesh network and on a user network.
type task struct {
	ns              string
	node            *node
	mesh, six, user netip.Addr // six is its IPv6 address on the mesh network if the lab is dual
	userSix         netip.Addr
	draining        bool
	attachments     []string // their IDs
}

func newLab(t *testing.T, env ...string) *lab {
	t.Helper()
	l := newMixedLab(t, [2][]string{}, env...)
	if !long.Run() {
		l.pause = 2 * time.Millisecond
	}
	return l
}

// newMixedLab is like newLab, with further variables for each node.
func newMixedLab(t *testing.T, own [2][]string, env ...string) *lab {
	t.Helper()
	need.Network(t)
	skipSlow(t)
	l := &lab{t: t, owner: t, env: env, out: map[*task]bool{}}
	l.hub = l.namespace("hub")
	l.sh("ip", "-n", l.hub, "link", "add", "br0", "type", "bridge")
	l.sh("ip", "-n", l.hub, "link", "set", "br0", "up")
	l.addClient()
	l.addNode(own[0])
	l.addNode(own[1])
	return l
}

func (l *lab) addClient() {
	l.t.Helper()
	l.client = l.namespace("client")
	l.plug(l.client, clientAddr, clientSix)
}

// nextNode adds a node with its namespace and addresses to the lab.
func (l *lab) nextNode(g *guest, env []string) *node {
	l.t.Helper()
	i := byte(len(l.nodes) + 1)
	n := &node{ns: l.namespaceOn(g, "n"), guest: g, env: env}
	n.addr, n.six = netip.AddrFrom4([4]byte{192, 0, 2, i}), netip.AddrFrom16([16]byte{0x20, 1, 0xd, 0xb8, 15: i})
	l.nodes = append(l.nodes, n)
	return n
}

func (l *lab) addNode(env []string) {
	l.t.Helper()
	n := l.nextNode(nil, env)
	n.dir = l.t.TempDir()
	l.plug(n.ns, n.addr.String(), n.six.String())
	l.check(datapath.Mount(filepath.Join(n.dir, "bpf"))) // the daemon has its own mount namespace
	l.t.Cleanup(func() {
		if n.daemon != nil {
			n.kill()
		}
		l.checkSavedRules(n)
		_ = exec.Command("ip", "-n", n.ns, "link", "del", wireguard.DeviceName(0)).Run() // also ends its process
		_ = unix.Unmount(filepath.Join(n.dir, "bpf"), unix.MNT_DETACH)
	})
	l.start(n)
}

func (l *lab) start(n *node) {
	l.t.Helper()
	env := slices.Concat(l.env, n.env)
	if slices.Contains(env, "DATAPLANE_TEST_DRIVER=bridge") {
		need.Kernel(l.t, need.LightweightTunnels, need.NftNumgen)
	}
	if slices.Contains(env, "DATAPLANE_TEST_IPVS=1") {
		need.Kernel(l.t, need.NftFib)
	}
	d, err := startDaemon(l.t, n, env)
	l.check(err)
	n.daemon = d
}

func (l *lab) ask(n *node, q request) response {
	l.t.Helper()
	r, err := n.daemon.ask(q)
	l.check(err)
	return r
}

// task starts a container. The last byte of its addresses is 2 for the first one, and so on.
func (l *lab) task(n *node) *task {
	l.t.Helper()
	return l.taskOn(n, true)
}

// taskOn is like task. Without user, the container is on the mesh network only.
func (l *lab) taskOn(n *node, user bool) *task {
	l.t.Helper()
	i := byte(l.retired + len(l.tasks) + 2)
	meshAddr, userAddr := netip.AddrFrom4([4]byte{10, 255, 0, i}), netip.AddrFrom4([4]byte{10, 0, 1, i})
	c := &task{ns: l.namespaceOn(n.guest, "c"), node: n, mesh: meshAddr, user: userAddr}
	mesh := []netip.Prefix{netip.PrefixFrom(c.mesh, 16)}
	if l.dual {
		c.six = netip.AddrFrom16([16]byte{0xfd, 15: i})
		mesh = append(mesh, netip.PrefixFrom(c.six, 64))
	}
	onUser := []netip.Prefix{netip.PrefixFrom(c.user, 24)}
	if l.dualUser {
		c.userSix = netip.AddrFrom16([16]byte{0xfd, 1, 15: i})
		onUser = append(onUser, netip.PrefixFrom(c.userSix, 64))
	}
	for dev, a := range map[string]overlay.Attachment{
		"eth0": {NetworkID: "mesh", VNI: meshVNI, Mesh: true, Addrs: mesh, MAC: overlay.MACFor(c.mesh)},
		"eth1": {NetworkID: "user", VNI: userVNI, Addrs: onUser, MAC: overlay.MACFor(c.user)},
	} {
		if !a.Mesh && !user {
			c.user = netip.Addr{}
			continue
		}
		a.ID, a.TaskID = fmt.Sprintf("%s%02x%010d", dev, i, os.Getpid()), c.ns
		c.attachments = append(c.attachments, a.ID)
		peer := l.ask(n, request{Attach: &a}).Peer
		l.sh("ip", "-n", n.ns, "link", "set", peer, "netns", c.ns)
		l.sh("ip", "-n", c.ns, "link", "set", peer, "name", dev)
		for _, addr := range a.Addrs {
			l.sh("ip", "-n", c.ns, "addr", "add", addr.String(), "dev", dev, "nodad")
		}
		l.sh("ip", "-n", c.ns, "link", "set", dev, "up")
	}
	l.sh("ip", "-n", c.ns, "route", "add", "default", "via", "10.255.0.1")
	if l.dual {
		l.sh("ip", "-n", c.ns, "route", "add", "default", "via", "fd00::1")
	}
	l.tasks = append(l.tasks, c)
	return c
}

// settle applies the current state to all nodes. Tasks in l.out are not backends.
func (l *lab) settle() {
	l.t.Helper()
	for _, n := range l.nodes {
		o, b := l.overlayOf(n), l.balanceOf(n)
		l.ask(n, request{Overlay: &o})
		l.ask(n, request{IPVS: &b, Limited: l.limited})
	}
	if (l.encrypted || l.encryptedUser || l.pairs) && l.nodes[0].keys == nil {
		for _, n := range l.nodes { // they have created their keys
			n.keys = l.ask(n, request{Keys: true}).Keys
		}
		l.settle()
	}
}

func (l *lab) overlayOf(n *node) overlay.State {
	mesh := overlay.Network{ID: "mesh", Name: "ingress", VNI: meshVNI, Mesh: true, Subnets: []netip.Prefix{netip.MustParsePrefix("10.255.0.0/16")},
		Gateways: []netip.Addr{netip.MustParseAddr("10.255.0.1")}}
	if l.dual {
		mesh.Subnets = append(mesh.Subnets, netip.MustParsePrefix("fd00::/64"))
		mesh.Gateways = append(mesh.Gateways, netip.MustParseAddr("fd00::1"))
	}
	if l.encrypted {
		mesh.Transport = overlay.TransportWireGuard
	}
	s := overlay.State{ID: n.addr.String(), Local: n.addr, ResolverPort: l.resolver, Networks: []overlay.Network{mesh,
		{ID: "user", Name: "user", VNI: userVNI, Internal: l.internal, Multicast: l.multicast, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")},
			Gateways: []netip.Addr{netip.MustParseAddr("10.0.1.1")}},
	}}
	user := &s.Networks[1]
	if l.dualUser {
		user.Subnets, user.Gateways = append(user.Subnets, userSubnetSix), append(user.Gateways, userSubnetSix.Addr().Next())
	}
	if l.encryptedUser {
		user.Transport = overlay.TransportWireGuard
	}
	protection := overlay.ProtectionTrusted
	if l.pairs {
		protection = overlay.ProtectionEncrypted
	}
	for _, peer := range l.nodes {
		if peer != n {
			s.Peers = append(s.Peers, overlay.Peer{
				ID: peer.addr.String(), Addr: peer.addr, Keys: peer.keys,
				Transport: cmp.Or(l.transport, overlay.TransportVXLAN), Protection: protection,
			})
		}
	}
	for _, c := range l.tasks {
		if c.node != n {
			s.Endpoints = append(s.Endpoints, overlay.Endpoint{VNI: meshVNI, Addr: c.mesh, Node: c.node.addr})
			if c.user.IsValid() {
				s.Endpoints = append(s.Endpoints, overlay.Endpoint{VNI: userVNI, Addr: c.user, Node: c.node.addr})
			}
			if l.dualUser {
				s.Endpoints = append(s.Endpoints, overlay.Endpoint{VNI: userVNI, Addr: c.userSix, Node: c.node.addr})
			}
			if l.dual {
				s.Endpoints = append(s.Endpoints, overlay.Endpoint{VNI: meshVNI, Addr: c.six, Node: c.node.addr})
			}
		}
	}
	return s
}

func (l *lab) balanceOf(n *node) ipvs.State {
	web := ipvs.Service{Name: "web", Key: ipvs.Key{VNI: userVNI, VIP: netip.MustParseAddr(vip)}}
	tcp := ipvs.Service{Name: "web", Key: ipvs.Key{VNI: meshVNI, Port: published, Protocol: ipvs.TCP}}
	udp := ipvs.Service{Name: "web", Key: ipvs.Key{VNI: meshVNI, Port: published, Protocol: ipvs.UDP}}
	var clients []ipvs.Client
	for _, c := range l.tasks {
		if c.node == n {
			addrs := []ipvs.ClientAddr{{VNI: meshVNI, Addr: c.mesh}, {VNI: userVNI, Addr: c.user}}
			clients = append(clients, ipvs.Client{Addrs: slices.DeleteFunc(addrs, func(a ipvs.ClientAddr) bool { return !a.Addr.IsValid() })})
		}
		if l.out[c] {
			continue
		}
		if c.user.IsValid() {
			web.Backends = append(web.Backends, ipvs.Backend{Addr: c.user, Draining: c.draining})
		}
		tcp.Backends = append(tcp.Backends, ipvs.Backend{Addr: c.mesh, Port: taskPort, Draining: c.draining})
		udp.Backends = append(udp.Backends, ipvs.Backend{Addr: c.mesh, Port: taskPort, Draining: c.draining})
	}
	if l.spread != nil {
		l.spread(&web)
	}
	s := ipvs.State{MeshVNI: meshVNI, NodeAddrs: []netip.Addr{n.addr}, Services: []ipvs.Service{web, tcp, udp}, Clients: clients,
		Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")}}
	if l.dual {
		s.NodeAddrs = append(s.NodeAddrs, n.six)
		s.Services = append(s.Services, l.bySix(tcp), l.bySix(udp))
	}
	if l.change != nil {
		l.change(n, &s)
	}
	return s
}

// bySix returns the service for the IPv6 clients of a published port.
func (l *lab) bySix(svc ipvs.Service) ipvs.Service {
	svc.VIP, svc.Backends = netip.IPv6Unspecified(), slices.Clone(svc.Backends)
	for i, b := range svc.Backends {
		of := slices.IndexFunc(l.tasks, func(c *task) bool { return c.mesh == b.Addr })
		svc.Backends[i].Addr = l.tasks[of].six
	}
	return svc
}

// blame logs the dropped packets of all nodes if the test has failed.
func (l *lab) blame() {
	if l.t.Failed() {
		for _, n := range l.nodes {
			l.t.Log(n.ns, l.ask(n, request{Stats: true}).Drops)
		}
	}
}

// plug connects a namespace to the bridge, with an address of each IP version.
func (l *lab) plug(ns, addr, six string) {
	l.t.Helper()
	l.seq++
	up := fmt.Sprintf("p%d", l.seq)
	l.sh("ip", "-n", l.hub, "link", "add", up, "type", "veth", "peer", "name", "eth0", "netns", ns)
	l.sh("ip", "-n", l.hub, "link", "set", up, "master", "br0", "up")
	l.address(ns, addr, six)
}

// ports returns the bridge's ends of all links.
func (l *lab) ports() []string {
	l.t.Helper()
	return regexp.MustCompile(`(?m)^p\d+`).FindAllString(l.sh("ip", "-n", l.hub, "-br", "link", "show", "master", "br0"), -1)
}

// address gives eth0 an address of each IP version.
func (l *lab) address(ns, addr, six string) {
	l.t.Helper()
	l.sh("ip", "-n", ns, "addr", "add", addr+"/24", "dev", "eth0")
	l.sh("ip", "-n", ns, "addr", "add", six+"/64", "dev", "eth0", "nodad")
	l.sh("ip", "-n", ns, "link", "set", "eth0", "up")
}

func (l *lab) sh(name string, args ...string) string {
	l.t.Helper()
	out, err := run(append([]string{name}, args...))
	if err != nil {
		l.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

func (l *lab) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}
