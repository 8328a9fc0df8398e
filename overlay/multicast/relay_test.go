package multicast

import (
	"bytes"
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay"
	"github.com/meshd/meshd/overlay/policy"
)

const (
	vni       = 4097
	wireGuard = 1 << 20 // its device
)

var group4, group6 = netip.MustParseAddr("224.0.0.251"), netip.MustParseAddr("ff02::fb")

// Container i has these addresses and the interface i.
func addr4(i int) netip.Addr    { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }
func addr6(i int) netip.Addr    { return netip.AddrFrom16([16]byte{0xfd, 14: byte(i >> 8), 15: byte(i)}) }
func nodeAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}) }
func inside(n int) netip.Addr   { return netip.AddrFrom16([16]byte{0xfd, 0x6d, 15: byte(n)}) }

// cluster connects relays. Container i is on node i modulo their number.
type cluster struct {
	relays           []*relay
	got              map[int][][]byte
	clear, encrypted int // parts between nodes
}

func newCluster(nodes, containers int, encrypted bool, workloads ...*policy.Workload) *cluster {
	c := &cluster{got: map[int][][]byte{}}
	for n := range nodes {
		network := overlay.RelayNetwork{VNI: vni, Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}, Encrypted: encrypted, MTU: 1400}
		s := state{Workloads: workloads, Cluster: &overlay.RelayCluster{Inside: inside(n), Encrypted: map[netip.Addr]overlay.RelayPeer{}}}
		for i := range containers {
			if i%nodes == n {
				s.Interfaces = append(s.Interfaces, overlay.RelayInterface{Ifindex: i, VNI: vni, Addrs: []netip.Prefix{netip.PrefixFrom(addr4(i), 16), netip.PrefixFrom(addr6(i), 64)}})
				continue
			}
			node := nodeAddr(i % nodes)
			network.Endpoints = append(network.Endpoints, overlay.Endpoint{Addr: addr4(i), Node: node}, overlay.Endpoint{Addr: addr6(i), Node: node})
			s.Cluster.Encrypted[node] = overlay.RelayPeer{Ifindex: wireGuard, Inside: inside(i % nodes)}
		}
		// Each node also has a container on another network with multicast, and one on a network without.
		s.Cluster.Networks = []overlay.RelayNetwork{network, {VNI: vni + 1, MTU: 1400}}
		for other := 1; other <= 2; other++ {
			s.Interfaces = append(s.Interfaces, overlay.RelayInterface{Ifindex: -other, VNI: vni + uint32(other), Addrs: []netip.Prefix{netip.MustParsePrefix("10.1.0.2/24")}})
		}
		c.relays = append(c.relays, newRelay(c))
		c.relays[n].set(s)
	}
	return c
}

func (c *cluster) toDevice(ifindex int, to netip.Addr, packet []byte) error {
	switch {
	case ifindex != wireGuard:
		c.got[ifindex] = append(c.got[ifindex], slices.Clone(packet))
	case len(packet) > 1400:
		return unix.EMSGSIZE
	default:
		c.encrypted++
		c.relays[to.As16()[15]].fromWireGuard(packet)
	}
	return nil
}

func (c *cluster) toTunnel(_ netip.Addr, to netip.AddrPort, datagram []byte) error {
	c.clear++
	c.relays[to.Addr().As4()[3]].fromTunnel(datagram[len(tunnelHeader()):])
	return nil
}

// send sends a packet from a container, and returns who has received it.
func (c *cluster) send(from int, packet []byte) []int {
	clear(c.got)
	c.relays[from%len(c.relays)].fromContainer(from, packet)
	return slices.Sorted(maps.Keys(c.got))
}

func ip(from, to netip.Addr, protocol byte, payload []byte) []byte {
	if to.Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0, byte(len(payload) >> 8), byte(len(payload)), protocol, 255}, from.AsSlice(), to.AsSlice(), payload)
	}
	length := ip4Header + len(payload)
	return slices.Concat([]byte{0x45, 0, byte(length >> 8), byte(length), 0, 0, 0, 0, 1, protocol, 0, 0}, from.AsSlice(), to.AsSlice(), payload)
}

func udp(from, to netip.Addr, port uint16, size int) []byte {
	payload := bytes.Repeat([]byte("abcdefg"), size)[:size]
	binary.BigEndian.PutUint16(payload[2:], port)
	return ip(from, to, unix.IPPROTO_UDP, payload)
}

func TestEachOfAThousandMembersGetsOneCopy(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		c := newCluster(10, 1000, encrypted)
		packet := udp(addr4(0), group4, 5353, 1400)
		if got := c.send(0, packet); len(got) != 999 || got[0] != 1 {
			t.Fatalf("containers %v got the packet, want 1 to 999", got)
		}
		for i, copies := range c.got {
			if len(copies) != 1 || !bytes.Equal(copies[0], packet) {
				t.Fatalf("container %d got %x, want the packet once", i, copies)
			}
		}
		if c.clear+c.encrypted != 2*9 || encrypted != (c.clear == 0) {
			t.Errorf("encrypted=%t: %d parts in the clear and %d encrypted ones, want two for each other node", encrypted, c.clear, c.encrypted)
		}
	}
}

func TestLimitCountsCopiesOfEachContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(3, 1001, false)
		passes := func(from, size, want int) {
			t.Helper()
			passed := 0
			for range 30 {
				passed += min(1, len(c.send(from, udp(addr4(from), group4, 1, size))))
				c.relays[0].set(state{Interfaces: c.relays[0].table.Load().Interfaces}) // must not refill
			}
			if passed != want {
				t.Errorf("%d packets of container %d passed, want %d", passed, from, want)
			}
		}
		passes(0, 100, 10)
		passes(3, 2000, 5)
		time.Sleep(time.Second / 2)
		passes(0, 100, 5)
		if got := c.relays[0].drops()[dropLimit]; got != 70 {
			t.Errorf("%d drops were counted, want 70", got)
		}
		if got := c.relays[0].lastLimited(); got != addr4(0) {
			t.Errorf("the last sender over the limit is %s, want %s", got, addr4(0))
		}
		clear(c.got)
		for range 100 { // from a node that has no limit
			c.relays[1].fromTunnel(split(member{vni, addr4(6)}, 0, udp(addr4(6), group4, 1, 8), 1400)[0])
		}
		if got, want := len(c.got[1]), 2*Limit/334; got != want {
			t.Errorf("%d packets of another node passed, want %d", got, want)
		}
	})
}

func TestForbiddenPackets(t *testing.T) {
	advertisement := []byte{134, 15: 0}
	for name, packet := range map[string][]byte{
		"forged source":             udp(addr4(2), group4, 1, 8),
		"forged IPv6 source":        udp(addr6(2), group6, 1, 8),
		"unicast":                   udp(addr4(0), addr4(1), 1, 8),
		"foreign broadcast":         udp(addr4(0), netip.MustParseAddr("10.1.0.255"), 1, 8),
		"truncated":                 udp(addr4(0), group4, 1, 20)[:30],
		"IGMP query":                ip(addr4(0), group4, unix.IPPROTO_IGMP, []byte{0x11, 7: 0}),
		"IPv4 router advertisement": ip(addr4(0), group4, unix.IPPROTO_ICMP, []byte{9, 15: 0}),
		"router advertisement":      ip(addr6(0), group6, unix.IPPROTO_ICMPV6, advertisement),
		"the same after options":    ip(addr6(0), group6, unix.IPPROTO_DSTOPTS, append([]byte{unix.IPPROTO_ICMPV6, 7: 0}, advertisement...)),
		"the same in a fragment":    ip(addr6(0), group6, unix.IPPROTO_FRAGMENT, append([]byte{unix.IPPROTO_ICMPV6, 7: 0}, advertisement...)),
		"a later fragment alone":    ip(addr6(0), group6, unix.IPPROTO_FRAGMENT, append([]byte{unix.IPPROTO_ICMPV6, 3: 8, 7: 0}, advertisement...)),
	} {
		c := newCluster(2, 4, false)
		c.send(0, packet)
		for _, own := range []netip.Addr{addr4(0), addr6(0)} {
			c.relays[1].fromTunnel(split(member{vni, own}, 0, packet, 1400)[0])
		}
		if len(c.got) > 0 || c.clear > 0 {
			t.Errorf("%s: %d containers and %d nodes got it, want none", name, len(c.got), c.clear)
		}
	}
}

func TestEncryptedNetworkAcceptsOnlyTheSendersNode(t *testing.T) {
	c := newCluster(3, 3, true)
	part := split(member{vni, addr4(0)}, 0, udp(addr4(0), group4, 1, 8), 1400)[0]
	c.relays[1].fromTunnel(part)
	for _, node := range []int{2, 0} {
		c.relays[1].fromWireGuard(append(insideHeader(inside(node), inside(1), len(part)), part...))
	}
	if drops := c.relays[1].drops(); len(c.got[1]) != 1 || drops[dropNotEncrypted] != 2 {
		t.Errorf("%d packets arrived with the drops %v, want only the last of three", len(c.got[1]), drops)
	}
}

func TestPolicyDecidesAboutEachCopy(t *testing.T) {
	only := func(name string) policy.Side {
		return policy.Side{Closed: true, Rules: []policy.Rule{{Peer: policy.Peer{Kind: policy.Service, Name: name}, Ports: policy.Ports{Protocol: policy.UDP, First: 5353, Last: 5353}}}}
	}
	var workloads []*policy.Workload
	for i, p := range []policy.Policy{{}, {From: only("a")}, {From: only("d"), To: only("a")}, {From: only("c"), Audit: true}} {
		workloads = append(workloads, &policy.Workload{Kind: policy.Service, Name: string(rune('a' + i)), Policy: p, Addresses: []policy.Address{{VNI: vni, Addr: addr4(i)}}})
	}
	c := newCluster(2, 5, false, workloads...) // the last container is unknown
	for _, x := range []struct {
		from           int
		port, fragment uint16
		want           []int
	}{
		{0, 5353, 0, []int{1, 3}}, {0, 80, 0, []int{3}}, {2, 5353, 0, []int{0}}, {4, 5353, 0, nil},
		{0, 5353, 0x2000, []int{1, 3}}, {0, 80, 1, []int{1, 3}}, {0, 80, 0x2000, []int{3}}, {0, 5353, 1, []int{3}}, // the first fragment has the port
	} {
		packet := udp(addr4(x.from), group4, x.port, 8)
		binary.BigEndian.PutUint16(packet[6:], x.fragment)
		if got := c.send(x.from, packet); !slices.Equal(got, x.want) {
			t.Errorf("%+v: got %v", x, got)
		}
	}
}

func TestPartsOfTwoPacketsAreNotJoined(t *testing.T) {
	var a assembly
	a.add(part{number: 1, length: 2, data: []byte("a")})
	if got := a.add(part{number: 2, length: 2, offset: 1, data: []byte("b")}); got != nil {
		t.Errorf("got %q, want nothing", got)
	}
}

// Whatever a container or a node sends, only multicast with the address of its container arrives.
func FuzzRelay(f *testing.F) {
	part := split(member{vni, addr4(0)}, 0, udp(addr4(0), group4, 1, 9), 1400)[0]
	f.Add(udp(addr4(0), group4, 1, 9))
	f.Add(udp(netip.MustParseAddr("fe80::1"), group6, 1, 9))
	f.Add(part)
	f.Add(append(insideHeader(inside(0), inside(1), len(part)), part...))
	f.Fuzz(func(t *testing.T, b []byte) {
		c := newCluster(2, 2, false)
		c.send(0, slices.Clone(b))
		c.relays[1].fromTunnel(b)
		c.relays[1].fromWireGuard(b)
		for i, packets := range c.got {
			for _, packet := range packets {
				p, ok := parse(packet)
				if !ok || i != 1 || p.from != addr4(0) && p.from != addr6(0) || p.to.IsGlobalUnicast() && p.to != addr4(0xffff) {
					t.Errorf("container %d got %x", i, packet)
				}
			}
		}
	})
}
