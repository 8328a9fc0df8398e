package e2e

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mdlayher/socket"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/cmd/meshctl/lab"
	"github.com/meshd/meshd/overlay/link"
)

// This file turns a lab into several sites. The lab's switch is the internet, and a site's nodes move behind a router.

// routerKind says what a site's router does.
type routerKind string

const (
	noRouter routerKind = "public"
	oneToOne routerKind = "1:1 NAT"
	drops    routerKind = "a router that drops"
	rejects  routerKind = "a router that rejects"
)

// site is some nodes with the same way to the internet.
type site struct {
	name  string
	kind  routerKind
	nodes []string
	// randomPorts, pppoe and far give the router random source ports, an MTU of 1492, and 40 ms of delay with 1 % of loss.
	randomPorts, pppoe, far bool
	// public is the router's address.
	public netip.Addr
}

func (s *site) isHome() bool { return s.kind == drops || s.kind == rejects }

func (s *site) String() string {
	return fmt.Sprintf("%v: %s, random ports %t, PPPoE %t, far %t", s.nodes, s.kind, s.randomPorts, s.pppoe, s.far)
}

// internet is a lab of sites.
type internet struct {
	*cluster
	sites []*site
	// last is the address that a router got last.
	last netip.Addr
	// hold is a file. While it exists, meshd waits before it starts.
	hold string
}

// newInternet starts the nodes of the sites, without a swarm. The first node must be public. $MESHD replaces the daemon.
func newInternet(c *cluster, sites []*site) *internet {
	dir, nodes := c.t.TempDir(), 0
	w := &internet{cluster: c, sites: sites, hold: filepath.Join(dir, "hold")}
	meshd := cmp.Or(os.Getenv("MESHD"), filepath.Join(c.bin, "meshd"))
	script := fmt.Appendf(nil, "#!/bin/sh\nwhile [ -e %s ]; do sleep .1; done\nexec %s \"$@\"\n", w.hold, meshd)
	w.check(os.WriteFile(dir+"/meshd", script, 0o755))
	c.env = append(c.env, "MESHD="+dir+"/meshd")
	for _, s := range sites {
		nodes += len(s.nodes)
	}
	c.up("--nodes", fmt.Sprint(nodes), "--bare")
	c.loadSample()
	first := netip.MustParseAddr(c.address("node1")).As4()
	w.last = netip.AddrFrom4([4]byte{first[0], first[1], first[2], 100})
	for _, s := range sites {
		if s.kind != noRouter {
			w.addRouter(s)
		}
	}
	return w
}

// shell runs a script in one of the lab's namespaces.
func (w *internet) shell(namespace, format string, args ...any) {
	w.t.Helper()
	w.must("ip", "netns", "exec", w.name+"-"+namespace, "sh", "-ec", fmt.Sprintf(format, args...))
}

// inNamespace calls f in a namespace.
func (c *cluster) inNamespace(path string, f func() error) {
	c.t.Helper()
	ns, err := os.Open(path)
	c.check(err)
	defer ns.Close()
	c.check(link.InContainer(ns, f))
}

func (c *cluster) namespace(name string) string { return "/run/netns/" + c.name + "-" + name }

func (w *internet) addRouter(s *site) {
	w.must("ip", "netns", "add", w.name+"-"+s.name)
	w.t.Cleanup(func() { w.run(w.t, "router", "ip", "netns", "delete", w.name+"-"+s.name) })
	if s.far {
		w.addLongLine(s)
	} else {
		w.shell("hub", "ip link add %s type veth peer name wan netns %s-%[1]s", s.name, w.name)
	}
	mtu, rules := 1500, "chain out { type nat hook postrouting priority srcnat; oifname wan masquerade"
	if s.pppoe {
		mtu = 1492
	}
	if s.randomPorts {
		rules += " fully-random"
	}
	rules += "; }; chain clamp { type filter hook forward priority 0; tcp flags syn tcp option maxseg size set rt mtu; };"
	rules += map[routerKind]string{
		oneToOne: "chain in { type nat hook prerouting priority dstnat; iifname wan dnat to 192.168.1.10; };",
		drops:    "chain in { type filter hook input priority 0; iifname wan drop; };",
		rejects:  "chain in { type filter hook input priority 0; iifname wan reject; };",
	}[s.kind]
	if s.far {
		rules += "chain loss { type filter hook forward priority -1; numgen random mod 100 0 drop; };"
	}
	w.shell("hub", "ip link set %s master br0 up", s.name)
	w.shell(s.name, `ip link set wan mtu %d up; ip link add lan up type bridge; ip address add 192.168.1.1/24 dev lan
		sysctl -qw net.ipv4.ip_forward=1; nft 'table ip router { %s }'`, mtu, rules)
	w.readdress(s)
	for _, node := range s.nodes {
		w.plug(s, node)
	}
}

// readdress gives a router a new public address. It forgets the mappings of the former one.
func (w *internet) readdress(s *site) {
	if s.public.IsValid() { // neighbours still know its MAC address
		w.shell(s.name, "nft 'table ip former { chain in { type filter hook prerouting priority raw; ip daddr %s drop; }; }'", s.public)
	}
	w.last = w.last.Next()
	s.public = w.last
	w.shell(s.name, "ip -4 address flush dev wan; ip address add %s/24 dev wan", s.public)
	w.inNamespace(w.namespace(s.name), func() error { return netlink.ConntrackTableFlush(netlink.ConntrackTable) })
}

// plug moves a node behind its router. All sites use the same addresses there.
func (w *internet) plug(s *site, node string) {
	w.shell("hub", "ip link set %s netns %s-%s", node, w.name, s.name)
	w.shell(s.name, "ip link set %s master lan up", node)
	w.shell(node, `ip address flush dev eth0; ip address add 192.168.1.%d/24 dev eth0; ip route replace default via 192.168.1.1`,
		10+slices.Index(s.nodes, node))
}

// cutPower restarts a node without warning.
func (w *internet) cutPower(s *site, node string) {
	if s.kind == noRouter {
		w.check(w.lab().Kill(w.t.Context(), node))
		w.must("meshctl", "lab", "start", "--name", w.name, node)
		return
	}
	w.shell(s.name, "ip link delete %s", node)
	w.check(cmp.Or(w.lab().Kill(w.t.Context(), node), os.WriteFile(w.hold, nil, 0o644)))
	var starting sync.WaitGroup
	defer starting.Wait()
	defer os.Remove(w.hold)
	starting.Go(func() { w.run(w.t, "start", "meshctl", "lab", "start", "--name", w.name, node) })
	w.eventually(node+" boots", func() error { return failure(w.on(node, "true")) })
	w.plug(s, node)
}

// addLongLine connects a router through two TAP devices, since the kernel may lack netem.
func (w *internet) addLongLine(s *site) {
	const oneWay = 20 * time.Millisecond
	var ends [2]*os.File
	for i, end := range [][2]string{{"hub", s.name}, {s.name, "wan"}} {
		tap := &netlink.Tuntap{Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
		tap.Name = end[1]
		w.inNamespace(w.namespace(end[0]), func() error { return netlink.LinkAdd(tap) })
		ends[i] = tap.Fds[0]
		w.t.Cleanup(func() { ends[i].Close() })
	}
	type frame struct {
		data []byte
		due  time.Time
	}
	for i, from := range ends {
		line := make(chan frame, 4096)
		go func() {
			defer close(line)
			for {
				data := make([]byte, 1600)
				n, err := from.Read(data)
				if err != nil {
					return
				}
				line <- frame{data[:n], time.Now().Add(oneWay)}
			}
		}()
		go func() {
			for f := range line {
				time.Sleep(time.Until(f.due))
				ends[1-i].Write(f.data)
			}
		}()
	}
}

// marker is in every request of the tests.
const marker = "password=sesame"

// wiretap counts the frames on the lab's switch.
type wiretap struct{ all, readable atomic.Int64 }

func (c *cluster) wiretap() *wiretap {
	var conn *socket.Conn
	c.inNamespace(c.namespace("hub"), func() (err error) {
		conn, err = socket.Socket(unix.AF_PACKET, unix.SOCK_RAW, unix.ETH_P_ALL<<8, "wiretap", nil)
		return err
	})
	c.check(conn.SetReadBuffer(32 << 20))
	c.t.Cleanup(func() { conn.Close() })
	tap := &wiretap{}
	go func() {
		for frame := make([]byte, 1<<17); ; {
			n, err := conn.Read(frame)
			if err != nil && !strings.Contains(err.Error(), "network is down") {
				return
			}
			tap.all.Add(1)
			if bytes.Contains(frame[:max(n, 0)], []byte(marker)) {
				tap.readable.Add(1)
			}
		}
	}()
	return tap
}

// forgeryArrives sends tunnel packets from the lab's client, with each of some source addresses. They claim to carry a datagram between two
// tasks of the network "front". It reports whether one reaches the second task.
func (w *internet) forgeryArrives(from, to task, at netip.Addr, sources ...netip.Addr) bool {
	var conn *net.UDPConn
	nodes := w.nodes()
	node := nodes[slices.IndexFunc(nodes, func(n lab.NodeInfo) bool { return n.Name == to.Node })]
	w.inNamespace(fmt.Sprintf("/proc/%d/root/proc/%d/ns/net", node.PID, w.firstProcess(to.Node, to.Name+"."+to.ID)), func() (err error) {
		conn, err = net.ListenUDP("udp4", nil)
		return err
	})
	defer conn.Close()
	var vni uint32
	_, err := fmt.Sscan(w.mustDocker("node1", "network", "inspect", "--format",
		`{{index .Options "com.docker.network.driver.overlay.vxlanid_list"}}`, "front"), &vni)
	w.check(err)
	sender, receiver := netip.MustParseAddr(w.addrOn(from, "front")), netip.MustParseAddr(w.addrOn(to, "front"))
	inner := datagram(sender, netip.AddrPortFrom(receiver, uint16(conn.LocalAddr().(*net.UDPAddr).Port)), []byte("forged"))
	frame := slices.Concat([]byte{8, 0, 0, 0}, binary.BigEndian.AppendUint32(nil, vni<<8), []byte{2, 5: 1, 2, 11: 2, 8, 0}, inner)
	w.inNamespace(w.namespace("client"), func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		for _, source := range slices.Repeat(sources, 5) {
			err = cmp.Or(err, unix.Sendto(fd, datagram(source, netip.AddrPortFrom(at, 4789), frame), 0, &unix.SockaddrInet4{Addr: at.As4()}))
		}
		return err
	})
	conn.SetDeadline(time.Now().Add(500 * time.Millisecond))
	_, err = conn.Read(make([]byte, 100))
	return err == nil
}

// datagram returns a packet of IPv4 and UDP.
func datagram(from netip.Addr, to netip.AddrPort, data []byte) []byte {
	word := func(v int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(v)) }
	ip := slices.Concat([]byte{0x45, 0}, word(28+len(data)), []byte{4: 64, unix.IPPROTO_UDP, 0, 0}, from.AsSlice(), to.Addr().AsSlice())
	sum := 0
	for pair := range slices.Chunk(ip, 2) {
		sum += int(binary.BigEndian.Uint16(pair))
	}
	copy(ip[10:], word(0xffff-sum%0xffff))
	return slices.Concat(ip, word(40000), word(int(to.Port())), word(8+len(data)), word(0), data)
}
