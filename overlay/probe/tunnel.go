package probe

import (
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

// Tunnel is the way of probes through the tunnel, whatever the state of the networks. Its frames have VNI 0, which no network has.
type Tunnel struct {
	// Device is the index of the tunnel device, or zero if there is none. Port is its UDP port.
	Device int
	Port   uint16
	// Loopback is the index of lo, whose eBPF program sends the frames like those of containers. If it is zero, a UDP socket sends
	// them, since routes lead only IP packets into a tunnel.
	Loopback int
	// Source is the address of that socket: the one that the routes into the tunnel have. If it is unset, the kernel chooses one, as it
	// does for such routes.
	Source netip.Addr
}

// sendsTCP reports whether this node can send a message of shapeTCP.
func (t Tunnel) sendsTCP() bool { return t.Loopback != 0 }

func (t Tunnel) send(out *senders, m message, peer netip.Addr) error {
	switch {
	case m.shape == shapeTCP:
		return out.segments.Send(t.Loopback, etherType, tcpFrame(m))
	case t.Loopback != 0:
		return out.frames.Send(t.Loopback, etherType, tunnelFrame(m))
	}
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: t.Source.AsSlice()})
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.WriteToUDPAddrPort(append([]byte{8, vxlanHeader - 1: 0}, tunnelFrame(m)...), netip.AddrPortFrom(peer, t.Port))
	return err
}

// taps returns the places where accepted messages arrive. The packets that programs pass on to containers never get there.
func (t Tunnel) taps() []tap {
	if t.Device == 0 {
		return nil
	}
	return []tap{
		{ifindex: t.Device, protocol: etherType},
		{ifindex: t.Device, protocol: unix.ETH_P_IP, offset: ip4Header + tcpHeader, sourceAt: ip4Source, source: tcpSource},
	}
}

// outerTaps returns the places where the tunnel's own packets arrive, before the firewall sees them.
func outerTaps() []tap {
	const headers = udpHeader + vxlanHeader + etherHeader
	return []tap{{protocol: unix.ETH_P_IP, offset: ip4Header + headers}, {protocol: unix.ETH_P_IPV6, offset: ip6Header + headers}}
}

// Offsets of the source address in IP headers.
const ip4Source, ip6Source = 12, 8

// sourceOf returns the source address of a whole IP header.
func sourceOf(packet []byte) netip.Addr {
	if packet[0]>>4 == 4 {
		return netip.AddrFrom4([4]byte(packet[ip4Source:]))
	}
	return netip.AddrFrom16([16]byte(packet[ip6Source:]))
}

// tunnelFrame returns an Ethernet frame that is addressed to no container.
func tunnelFrame(m message) []byte {
	return m.appendTo(probeHeader(), m.packetSize()-link.IPHeader(m.to)-udpHeader-vxlanHeader)
}

func probeHeader() []byte {
	return binary.BigEndian.AppendUint16([]byte{2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2}, etherType)
}
