package dataplane

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/ipvs"
	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/test/support/packets"
)

// path is a way in which packets travel between two nodes.
type path string

const (
	direct       path = "direct"
	tunnel       path = "tunnel"
	wireGuard    path = "WireGuard" // encrypted pairs
	forced       path = "encrypted networks"
	byIPVS       path = "IPVS"
	withBridge   path = "bridge" // the second node has no eBPF
	sealedBridge path = "bridge with WireGuard"
)

func paths() []path { return []path{direct, tunnel, wireGuard, byIPVS, withBridge} }

// env returns the environment of each node's daemon.
func (p path) env() (env [2][]string) {
	switch p {
	case direct:
		return [2][]string{{"DATAPLANE_TEST_DIRECT=1"}, {"DATAPLANE_TEST_DIRECT=1"}}
	case byIPVS:
		return [2][]string{{"DATAPLANE_TEST_IPVS=1"}, {"DATAPLANE_TEST_IPVS=1"}}
	case withBridge, sealedBridge:
		env[1] = []string{"DATAPLANE_TEST_DRIVER=bridge"}
	}
	return env
}

// hasEBPF reports whether the node has the default driver. These tests choose another one only to do without eBPF.
func (n *node) hasEBPF() bool {
	return !slices.ContainsFunc(n.env, func(v string) bool { return strings.HasPrefix(v, "DATAPLANE_TEST_DRIVER=") })
}

// Random data of many sizes arrives intact on each path. TestMachines does the same with real drivers, and with IPVS.
func TestPayloads(t *testing.T) {
	t.Parallel()
	for _, p := range []path{direct, tunnel, wireGuard, forced, withBridge, sealedBridge} {
		t.Run(string(p), func(t *testing.T) {
			l := newMixedLab(t, p.env())
			defer l.blame()
			l.cables()
			l.payloads(p)
		})
	}
}

// route is a client and the address that it calls.
type route struct {
	from string // namespace
	to   netip.AddrPort
	// closed is the same with a port on which nothing listens.
	closed netip.AddrPort
	// If onlyShort is set, datagrams above the MTU may not arrive. docs/data-path.md lists these cases.
	onlyShort bool
}

// closedPort is a port on which no server listens.
const closedPort = taskPort + 9

// payloads starts a task on each node, and sends all kinds of traffic between them, the nodes and the client.
func (l *lab) payloads(p path) {
	l.t.Helper()
	l.dual, l.dualUser, l.limited = true, true, true
	l.pairs, l.encrypted, l.encryptedUser = p == wireGuard || p == sealedBridge, p == forced, p == forced
	if p == direct {
		l.transport = overlay.TransportDirect
	}
	l.settle()
	tasks := []*task{l.task(l.nodes[0]), l.task(l.nodes[1])}
	for _, c := range tasks {
		l.live(c)
		l.serve(c.ns, taskPort)
	}
	l.serve(l.client, taskPort)
	l.change = func(_ *node, s *ipvs.State) { serviceForEach(s, tasks) }
	l.settle()
	l.awaitPath(p, tasks)
	for _, r := range l.routes(p, tasks) {
		// Datagrams come first, so that they meet a path whose MTU nobody knows.
		if err := errors.Join(datagramSizes(r), bursts(r), streams(r), refusals(r)); err != nil {
			l.t.Errorf("from %s to %s: %v", r.from, r.to, err)
		}
	}
}

// publishedFor returns the published port that leads to a port of task i.
func publishedFor(i int, port uint16) uint16 { return published + uint16(100*i) + port - taskPort }

// vipsFor returns the virtual IPs of task i.
func vipsFor(i int) []netip.Addr {
	return addrs(fmt.Sprintf("10.0.1.%d", 200+i), fmt.Sprintf("fd01::%d", 200+i))
}

// serviceForEach makes each task a service of its own, so that a client chooses the node.
func serviceForEach(s *ipvs.State, tasks []*task) {
	s.Services, s.Subnets = nil, append(s.Subnets, userSubnetSix)
	for i, c := range tasks {
		for v, all := range []netip.Addr{{}, netip.IPv6Unspecified()} {
			add := func(key ipvs.Key, backend ipvs.Backend) {
				s.Services = append(s.Services, ipvs.Service{Name: c.ns, Key: key, Backends: []ipvs.Backend{backend}})
			}
			add(ipvs.Key{VNI: userVNI, VIP: vipsFor(i)[v]}, ipvs.Backend{Addr: c.onUser()[v]})
			for _, protocol := range []ipvs.Protocol{ipvs.TCP, ipvs.UDP} {
				for _, port := range []uint16{taskPort, closedPort} {
					add(ipvs.Key{VNI: meshVNI, VIP: all, Port: publishedFor(i, port), Protocol: protocol}, ipvs.Backend{Addr: c.onMesh()[v], Port: port})
				}
			}
		}
		for j, client := range s.Clients {
			if client.Addrs[0].Addr == c.mesh {
				s.Clients[j].Addrs = append(client.Addrs, ipvs.ClientAddr{VNI: meshVNI, Addr: c.six}, ipvs.ClientAddr{VNI: userVNI, Addr: c.userSix})
			}
		}
	}
}

// awaitPath waits until packets take the path. Cards need some seconds to find their link.
func (l *lab) awaitPath(p path, tasks []*task) {
	l.t.Helper()
	for _, n := range l.nodes {
		l.awaitUplink(n.addr)
		l.awaitUplink(n.six)
	}
	for i, c := range tasks {
		l.await("the tasks reach each other on the path "+string(p), func() bool {
			before := l.inTunnels()
			_, err := call(c.ns, "tcp", netip.AddrPortFrom(tasks[1-i].user, taskPort).String(), 1)
			return err == nil && (l.inTunnels() == before) == (p == direct || p == forced || l.pairs)
		})
		if p == byIPVS {
			l.ledInside(c)
		}
		if p == wireGuard && c.node.guest != nil &&
			!strings.Contains(l.sh("ip", "-d", "-n", c.node.ns, "link", "show", "mesh-wg0"), "wireguard") {
			l.t.Errorf("Linux %s does not use its own WireGuard", c.node.guest.Kernel)
		}
	}
	l.settle() // the limit of the tunnel follows the path
}

func (l *lab) routes(p path, tasks []*task) (all []route) {
	for v := range 2 {
		for i, c := range tasks {
			other := tasks[1-i]
			to := func(from string, addr netip.Addr) route {
				return route{from: from, to: netip.AddrPortFrom(addr, taskPort), closed: netip.AddrPortFrom(addr, closedPort)}
			}
			enter := func(from string, at *node) route {
				addr := at.addrs()[v]
				return route{
					from: from, to: netip.AddrPortFrom(addr, publishedFor(i, taskPort)), closed: netip.AddrPortFrom(addr, publishedFor(i, closedPort)),
				}
			}
			throughOther, fromOther, toVIP := enter(l.client, other.node), enter(other.node.ns, other.node), to(other.ns, vipsFor(i)[v])
			throughOther.onlyShort = v == 1 && !c.node.hasEBPF()
			fromOther.onlyShort = !c.node.hasEBPF()
			toVIP.onlyShort = v == 1 && p == byIPVS
			all = append(all, enter(l.client, c.node), enter(c.node.ns, c.node), throughOther, fromOther,
				to(other.ns, c.onUser()[v]), toVIP, to(c.ns, outside[v]))
		}
	}
	return all
}

func random(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.Read(data)
	return data
}

// streams sends messages of odd sizes and a long one over a connection.
func streams(r route) error {
	s, err := dial(r.from, "tcp", "", r.to.String())
	if err != nil {
		return err
	}
	defer s.Close()
	for _, size := range []int{1, 2, 3, 65, 501, 1399, 1449, 9001, 500_000, 1, 2} {
		if err := errors.Join(s.SetDeadline(time.Now().Add(4*patience)), s.mirrors("tcp", random(size))); err != nil {
			return fmt.Errorf("stream, %d bytes: %w", size, err)
		}
	}
	return nil
}

// fitsEverywhere is the size of datagrams that, with the server's greeting, no path is too narrow for.
const fitsEverywhere = 1100

// datagramSizes sends datagrams of the sizes at which a path may have its limit.
func datagramSizes(r route) error {
	for _, size := range []int{1, 17, fitsEverywhere, 1372, 1402, 1422, 1452, 1472, 3001, 20000} {
		if r.onlyShort && size > fitsEverywhere {
			continue
		}
		if err := datagramOf(r, size); err != nil {
			return fmt.Errorf("datagram of %d bytes: %w", size, err)
		}
	}
	return nil
}

// datagramOf exchanges two datagrams on a new flow, since the first packet of a flow takes another way than the others. A long one is lost
// at each narrow place on its way, until its sender has got the ICMP error.
func datagramOf(r route, size int) (err error) {
	waits := []time.Duration{patience}
	if size > fitsEverywhere {
		waits = []time.Duration{patience / 20, patience / 20, patience / 20, patience / 4, patience}
	}
	for _, wait := range waits {
		err = onFlow(r, 0, func(c net.Conn) error {
			data := random(size)
			return returns(c, data, data, 1, wait)
		})
		if err == nil || errors.Is(err, errDamaged) {
			break
		}
	}
	return err
}

// bursts sends segmented datagrams in each direction, as QUIC does.
func bursts(r route) error {
	return onFlow(r, fitsEverywhere, func(c net.Conn) error {
		up, down := random(fitsEverywhere), append([]byte(burstPrefix), random(fitsEverywhere-len(burstPrefix))...)
		if err := returns(c, bytes.Repeat(up, burstLength), up, burstLength, patience); err != nil {
			return fmt.Errorf("burst to the server: %w", err)
		}
		if err := returns(c, down, down, burstLength, patience); err != nil {
			return fmt.Errorf("burst from the server: %w", err)
		}
		return nil
	})
}

// onFlow calls f twice with a new UDP flow.
func onFlow(r route, segment int, f func(net.Conn) error) error {
	c, err := connect(r.from, packets.Dialer{Network: "udp", From: freshPort(), To: r.to.String(), Segment: segment})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := f(c); err != nil {
		return fmt.Errorf("first: %w", err)
	}
	return f(c)
}

var errDamaged = errors.New("a response is damaged")

// returns writes data, and waits for so many responses with the wanted content.
func returns(c net.Conn, data, want []byte, count int, wait time.Duration) error {
	if err := c.SetDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	if _, err := c.Write(data); err != nil {
		return err
	}
	buf := make([]byte, 1<<16)
	for got := range count {
		n, err := c.Read(buf)
		if err != nil {
			return fmt.Errorf("%d of %d responses: %w", got, count, err)
		}
		if _, payload, _ := bytes.Cut(buf[:n], []byte("\n")); !bytes.Equal(payload, want) {
			return errDamaged
		}
	}
	return nil
}

// refusals expects a reset and an ICMP error from a closed port.
func refusals(r route) error {
	for _, network := range []string{"tcp", "udp"} {
		if _, err := call(r.from, network, r.closed.String(), 1); !errors.Is(err, syscall.ECONNREFUSED) {
			return fmt.Errorf("%s to a closed port: %v, want it refused", network, err)
		}
	}
	return nil
}
