package probe

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
)

const (
	// etherType is one for local experiments (IEEE 802), and ETH_P_PROBE in datapath/bpf/from_peer.h. Nothing else in a tunnel has it.
	etherType = 0x88b5
	// Lengths of headers in bytes (RFC 7348).
	ip4Header, ip6Header, udpHeader, vxlanHeader, etherHeader = 20, 40, 8, 8, 14
)

// Tunnel tests the tunnel between this node and its peers, whatever their networks' state. Its frames have VNI 0, which no network has.
type Tunnel struct {
	// Device is the index of the tunnel device, and Port its UDP port.
	Device int
	Port   uint16
	// Local is the address that peers know this node by.
	Local netip.Addr
	// Loopback is the index of lo, whose eBPF program sends the frames like those of containers. If it is zero, a UDP socket sends
	// them, since routes lead only IP packets into a tunnel.
	Loopback int
	// Source is the address of that socket: the one that the routes into the tunnel have. If it is unset, the kernel chooses one, as it
	// does for such routes.
	Source netip.Addr
	// Peers has the MTU of the path to each peer in bytes, or zero if there is no route.
	Peers map[netip.Addr]int
}

// Run sends frames to each peer until ctx ends, and returns what arrived from them. The peers must do the same at the same time.
// Errors of sending are ignored: what cannot be sent does not arrive, and the peer reports that.
func (t Tunnel) Run(ctx context.Context) (map[netip.Addr]Arrival, error) {
	frames, err := openSender()
	if err != nil {
		return nil, err
	}
	defer frames.Close()
	segments, err := openOffloadingSender()
	if err != nil {
		return nil, err
	}
	defer segments.Close()
	send := map[netip.Addr]func(int, bool){}
	for peer, mtu := range t.Peers {
		frame := func(full bool) []byte { return tunnelFrame(message{t.Local, mtu, full, peer, t.Loopback != 0}) }
		if t.Loopback != 0 {
			send[peer] = func(_ int, full bool) {
				if full {
					_ = segments.Send(t.Loopback, etherType, tcpFrame(message{from: t.Local, to: peer}))
				}
				_ = frames.Send(t.Loopback, etherType, frame(full))
			}
			continue
		}
		conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: t.Source.AsSlice()})
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		send[peer] = func(_ int, full bool) {
			_, _ = conn.WriteToUDPAddrPort(append([]byte{8, vxlanHeader - 1: 0}, frame(full)...), netip.AddrPortFrom(peer, t.Port))
		}
	}
	const headers = udpHeader + vxlanHeader + etherHeader
	return exchange(ctx, t.Local, []tap{
		{t.Device, etherType, 0, noteAccepted},
		{t.Device, unix.ETH_P_ALL, ip4Header + tcpHeader, noteTCP},
		{0, unix.ETH_P_IP, ip4Header + headers, func(a *seen, _ message, p received) { a.Source = netip.AddrFrom4([4]byte(p.data[12:])) }},
		{0, unix.ETH_P_IPV6, ip6Header + headers, func(a *seen, _ message, p received) { a.Source = netip.AddrFrom16([16]byte(p.data[8:])) }},
	}, send)
}

// tunnelFrame returns an Ethernet frame that is addressed to no container.
func tunnelFrame(m message) []byte {
	length := 0
	if m.full {
		length = m.size - link.IPHeader(m.to) - udpHeader - vxlanHeader
	}
	return m.appendTo(probeHeader(), length)
}

func probeHeader() []byte {
	return binary.BigEndian.AppendUint16([]byte{2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2}, etherType)
}
