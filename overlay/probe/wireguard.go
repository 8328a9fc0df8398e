package probe

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// WireGuard is the way of probes through WireGuard. They travel between the IPv6 addresses that the nodes have inside, with the IP
// protocol of the multicast relay, which both drivers leave to meshd.
type WireGuard struct {
	// Devices are the indexes of the WireGuard devices, and MTU is theirs in bytes.
	Devices []int
	MTU     int
	// Inside is this node's address. Those of the peers begin with the same four bytes.
	Inside netip.Addr
}

func (w WireGuard) send(out *senders, m message, to Peer) error {
	header := []byte{6 << 4, 6: wellknown.RelayProtocol, wellknown.ProbeHopLimit}
	packet := m.appendTo(slices.Concat(header, w.Inside.AsSlice(), to.Inside.AsSlice()), m.packetSize())
	binary.BigEndian.PutUint16(packet[4:], uint16(len(packet)-ip6Header))
	return out.frames.Send(to.Device, unix.ETH_P_IPV6, packet)
}

func (w WireGuard) taps() (all []tap) {
	for _, device := range w.Devices {
		prefix := binary.BigEndian.Uint32(w.Inside.AsSlice())
		all = append(all, tap{ifindex: device, protocol: unix.ETH_P_ALL, offset: ip6Header, sourceAt: ip6Source, source: prefix, encrypted: true})
	}
	return all
}
