package probe

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/meshd/meshd/overlay/datapath"
)

// Interval is the pause between two probes to the same peer.
const Interval = 500 * time.Millisecond

const (
	// maxMisses is how many probes in a row may stay unanswered. Packets sent until then are lost.
	maxMisses = 3
	// firstAnswers is how many answers in a row are needed at first, and laterAnswers after
	// probes were lost, so that a link which is lossy now and then stays unused.
	firstAnswers, laterAnswers = 2, 20
)

// The UDP ports of a probe, as in datapath/bpf/direct.h.
const (
	requestPort = 27905
	answerPort  = 27906
)

// Direct asks one peer whether frames without encapsulation arrive. Many networks drop
// frames with addresses that they did not assign. The eBPF program on the peer's device
// sends the probe back (datapath/bpf/direct.h), so the peer's meshd need not run.
type Direct struct {
	Ifindex int
	// SourceMAC is the address of the device Ifindex.
	SourceMAC datapath.MAC
	// From and To are the probe's own addresses, see Addrs.
	From, To netip.Addr
	// Local and Peer are the underlay addresses of both nodes.
	Local, Peer netip.Addr
}

// Addrs returns the addresses that probes have on a mesh network with this subnet: the
// gateway, and the last address that the network could assign. The underlay has assigned
// neither. The programs recognise probes before they look at the destination. It returns
// false if the subnet cannot be used.
func Addrs(subnet netip.Prefix) (from, to netip.Addr, ok bool) {
	if !subnet.Addr().Is4() || subnet.Bits() > 29 {
		return netip.Addr{}, netip.Addr{}, false
	}
	first := subnet.Masked().Addr()
	start := first.As4()
	last := binary.BigEndian.Uint32(start[:]) | (1<<(32-subnet.Bits()) - 1)
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], last-1)
	return first.Next(), netip.AddrFrom4(b), true
}

// Frame returns the probe for a peer with this MAC address: IPv4 (RFC 791) and UDP
// (RFC 768) without a checksum, with both nodes' addresses as its data.
func (d Direct) Frame(mac datapath.MAC) []byte {
	local, peer := datapath.AddrOf(d.Local), datapath.AddrOf(d.Peer)
	const header, datagram = 20, 8 + len(local) + len(peer)
	const ttl = 1 // a router that is not one of our nodes must not forward it
	ip := []byte{0x45, 0, 0, byte(header + datagram), 0, 0, 0, 0, ttl, 17, 0, 0}
	ip = append(append(ip, d.From.AsSlice()...), d.To.AsSlice()...)
	binary.BigEndian.PutUint16(ip[10:], checksum(ip))
	frame := append(append(append([]byte{}, mac[:]...), d.SourceMAC[:]...), 0x08, 0x00)
	frame = append(frame, ip...)
	frame = binary.BigEndian.AppendUint16(frame, answerPort)
	frame = binary.BigEndian.AppendUint16(frame, requestPort)
	frame = append(frame, 0, byte(datagram), 0, 0)
	return append(append(frame, local[:]...), peer[:]...)
}

// checksum returns the checksum of an IPv4 header (RFC 1071).
func checksum(header []byte) uint16 {
	var sum uint32
	for i := 0; i < len(header); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(header[i:]))
	}
	sum = sum&0xffff + sum>>16
	return ^uint16(sum&0xffff + sum>>16)
}

// Health tells from the answers so far whether direct frames arrive at a peer. The zero value is a peer that was never probed.
type Health struct {
	// Direct says that they do.
	Direct bool
	// lost says that they did once, and then stopped.
	lost bool
	// streak counts successive probes that contradict Direct.
	streak int
	// last is the time of the newest answer.
	last time.Duration
}

// Answered reports whether there was an answer since the health was before.
func (h Health) Answered(before Health) bool { return h.last > before.last }

// Next returns the health after one more probe. last is the time of the newest answer.
func (h Health) Next(last time.Duration) Health {
	answered := last > h.last
	h.last = last
	if answered == h.Direct {
		h.streak = 0
		return h
	}
	h.streak++
	switch {
	case h.Direct && h.streak >= maxMisses:
		return Health{lost: true, last: last}
	case !h.Direct && !h.lost && h.streak >= firstAnswers, !h.Direct && h.streak >= laterAnswers:
		return Health{Direct: true, last: last}
	}
	return h
}
