package probe

import (
	"context"
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
)

// WireGuard tests the WireGuard sessions between this node and its peers. WireGuard takes only packets between the addresses of
// containers, so the packets are ICMP echo replies, which the kernel of the receiving container ignores.
type WireGuard struct {
	// Devices are the indexes of the WireGuard devices, and MTU is theirs in bytes.
	Devices []int
	MTU     int
	// Local is the address that peers know this node by.
	Local netip.Addr
	// Peers has at least one Flow for each peer. They are used in turn, since the peer may not know a new container yet.
	Peers map[netip.Addr][]Flow
}

// Flow is a pair of addresses whose packets a WireGuard device takes.
type Flow struct {
	Device   int
	From, To netip.Addr
}

const (
	echoHeader = 8
	// echoMessage is the offset of the message in a packet of either IP version.
	echoMessage = ip6Header + echoHeader
)

// Run is like Tunnel.Run.
func (w WireGuard) Run(ctx context.Context) (map[netip.Addr]Arrival, error) {
	packets, err := openSender()
	if err != nil {
		return nil, err
	}
	defer packets.Close()
	send := map[netip.Addr]func(int, bool){}
	for peer, flows := range w.Peers {
		send[peer] = func(round int, full bool) {
			f := flows[round%len(flows)]
			protocol, packet := f.echoReply(message{w.Local, w.MTU, full, peer, false})
			_ = packets.Send(f.Device, protocol, packet)
		}
	}
	var taps []tap
	for _, device := range w.Devices {
		taps = append(taps, tap{device, unix.ETH_P_ALL, echoMessage, noteAccepted})
	}
	return exchange(ctx, w.Local, taps, send)
}

// echoReply returns an IP packet with a message (RFC 791 and 792, or RFC 8200 and 4443), and its EtherType.
func (f Flow) echoReply(m message) (protocol uint16, packet []byte) {
	const ttl = 64
	header, length := link.IPHeader(f.To), 0
	if m.full {
		length = m.size - header - echoHeader
	}
	echo := icmp.Message{Type: ipv4.ICMPTypeEchoReply, Body: &icmp.Echo{Data: m.appendTo(make([]byte, ip6Header-header), length)}}
	from, to := f.From.AsSlice(), f.To.AsSlice()
	if f.To.Is6() {
		echo.Type = ipv6.ICMPTypeEchoReply
		body, _ := echo.Marshal(icmp.IPv6PseudoHeader(from, to)) // fails only for unknown types
		return unix.ETH_P_IPV6, slices.Concat([]byte{6 << 4, 0, 0, 0, byte(len(body) >> 8), byte(len(body)), unix.IPPROTO_ICMPV6, ttl}, from, to, body)
	}
	body, _ := echo.Marshal(nil)
	packet = slices.Concat([]byte{0x45, 8: ttl, unix.IPPROTO_ICMP, 0, 0}, from, to, body)
	binary.BigEndian.PutUint16(packet[2:], uint16(len(packet)))
	binary.BigEndian.PutUint16(packet[10:], checksum(packet[:ip4Header]))
	return unix.ETH_P_IP, packet
}
