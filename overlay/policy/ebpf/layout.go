package ebpf

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/conntable"
	"github.com/meshd/meshd/overlay/datapath"
	"github.com/meshd/meshd/overlay/policy"
)

// The structures of bpf/rules.h.
type (
	side  [8]byte
	peer  [16]byte
	owner struct {
		From, To    side
		Name, Stack peer
		Flags       uint32
	}
	rangeKey struct {
		Bits uint32
		Side side
		V6   uint32
		Addr datapath.Addr
	}
	rangeValue struct {
		Peer       peer
		Restricted uint32
	}
	ruleKey struct {
		Bits     uint32
		Side     side
		Peer     peer
		Protocol uint16
		Port     port
	}
)

const (
	peerAny = 1 + iota
	peerNode
	peerOutside
)

const (
	ownerFromClosed = 1 << iota
	ownerToClosed
	ownerAudit
	ownerLocal
	ownerNode
	ownerGateway
)

// Prefix lengths: of a rangeKey without its address, and of a ruleKey up to and including a field.
const (
	rangeBits    = 64 + 32
	peerBits     = 64 + 128
	protocolBits = peerBits + 16
	portBits     = protocolBits + 16
)

// The structures of bpf/flows.h and bpf/events.h. Near is the container.
type (
	flowKey struct {
		Near, Far         datapath.Addr
		NearPort, FarPort port
		Protocol          uint8
		Unused            [3]byte
		VNI               uint32
	}
	flow struct {
		Flags, Seen, Awaited uint32
		Tracking             conntable.Tracking
	}
	event struct {
		Of               flowKey
		Inbound, Refused uint16
	}
	tally struct {
		Lost, Outside uint32
		Clients       [1024]uint32
	}
)

const (
	flowInbound = 1
	flowEnded   = 16
	flowAssured = 2048
)

// port is in network byte order.
type port [2]byte

func portOf(n uint16) port { return port{byte(n >> 8), byte(n)} }

func keyOf(c policy.Connection) flowKey {
	near, far := c.Source, c.Destination
	if c.Inbound {
		near, far = far, near
	}
	k := flowKey{
		Near: datapath.AddrOf(near.Addr()), NearPort: portOf(near.Port()), Far: datapath.AddrOf(far.Addr()), FarPort: portOf(far.Port()),
		Protocol: uint8(c.Protocol), VNI: c.VNI,
	}
	if c.Protocol == policy.ICMP && k.Near.Netip().Is6() {
		k.Protocol = unix.IPPROTO_ICMPV6
	}
	return k
}

func (k flowKey) connection(inbound bool) policy.Connection {
	c := policy.Connection{
		VNI: k.VNI, Protocol: policy.Protocol(k.Protocol), Inbound: inbound,
		Source:      netip.AddrPortFrom(netip.AddrFrom16(k.Near).Unmap(), binary.BigEndian.Uint16(k.NearPort[:])),
		Destination: netip.AddrPortFrom(netip.AddrFrom16(k.Far).Unmap(), binary.BigEndian.Uint16(k.FarPort[:])),
	}
	if inbound {
		c.Source, c.Destination = c.Destination, c.Source
	}
	if k.Protocol == unix.IPPROTO_ICMPV6 {
		c.Protocol = policy.ICMP
	}
	return c
}
