package multicast

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"sync"

	"github.com/mdlayher/socket"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/wellknown"
)

// Sizes of socket buffers in bytes. They take memory only while packets wait.
const (
	containerBuffer = 1 << 20
	nodesBuffer     = 8 << 20
	// sendBuffer is large because packets for a dead node count until ARP gives up, and must leave room for those to other nodes.
	sendBuffer = 64 << 20
)

// sockets is the output of the relay's process. Each socket is opened when it is first needed, since a machine may lack an IP version.
type sockets struct{ packets, udp4, udp6 func() (int, error) }

func newSockets() sockets {
	lazy := func(family int) func() (int, error) {
		return sync.OnceValues(func() (int, error) { return openSender(family) })
	}
	return sockets{lazy(unix.AF_PACKET), lazy(unix.AF_INET), lazy(unix.AF_INET6)}
}

func openSender(family int) (int, error) {
	fd, err := unix.Socket(family, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer) // a user namespace has to do with the default
	if family == unix.AF_PACKET {
		// This skips the program of network policy on a container's interface, which knows no groups.
		return fd, unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_QDISC_BYPASS, 1)
	}
	return fd, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 0) // nothing is read
}

func (s sockets) toDevice(ifindex int, to netip.Addr, packet []byte) error {
	fd, err := s.packets()
	if err != nil {
		return err
	}
	link := unix.SockaddrLinklayer{Ifindex: ifindex, Protocol: networkOrder(unix.ETH_P_IP), Halen: 6, Addr: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}}
	switch a := to.As16(); {
	case to.Is6(): // RFC 2464
		link.Protocol, link.Addr = networkOrder(unix.ETH_P_IPV6), [8]byte{0x33, 0x33, a[12], a[13], a[14], a[15]}
	case to.IsMulticast(): // RFC 1112
		link.Addr = [8]byte{0x01, 0x00, 0x5e, a[13] & 0x7f, a[14], a[15]}
	}
	return unix.Sendto(fd, packet, 0, &link)
}

func (s sockets) toTunnel(from netip.Addr, to netip.AddrPort, datagram []byte) error {
	open, peer := s.udp6, unix.Sockaddr(&unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())})
	if to.Addr().Is4() {
		open, peer = s.udp4, &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}
	}
	var source []byte
	switch {
	case from.Is4() && to.Addr().Is4():
		source = unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: from.As4()})
	case from.Is6() && to.Addr().Is6():
		source = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: from.As16()})
	}
	fd, err := open()
	if err != nil {
		return err
	}
	return unix.Sendmsg(fd, datagram, source, peer, 0)
}

func networkOrder(v uint16) uint16 {
	var b [2]byte
	binary.BigEndian.PutUint16(b[:], v)
	return binary.NativeEndian.Uint16(b[:])
}

// listen opens a socket for the packets that arrive on a device and pass a filter. With unix.ETH_P_ALL it gets them before the device's
// eBPF program does, and otherwise only those that the program passes.
func listen(ifindex int, protocol uint16, filter []bpf.Instruction, buffer int) (*socket.Conn, error) {
	program, err := bpf.Assemble(append(filter, bpf.RetConstant{Val: math.MaxUint16}, bpf.RetConstant{}))
	if err != nil {
		return nil, err
	}
	c, err := socket.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, 0, "packet", nil) // it receives nothing before Bind
	if err != nil {
		return nil, err
	}
	err = cmp.Or(c.SetBPF(program), c.SetReadBuffer(buffer), c.SetsockoptInt(unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		c.Bind(&unix.SockaddrLinklayer{Ifindex: ifindex, Protocol: networkOrder(protocol)}))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on device %d: %w", ifindex, err), c.Close())
	}
	return c, nil
}

// A filter accepts a packet by reaching its end, and rejects it by skipping one further instruction.

// groupFilter accepts the multicast and broadcast of a container with these addresses.
func groupFilter(addrs []netip.Prefix) []bpf.Instruction {
	broadcast := uint32(math.MaxUint32)
	for _, own := range addrs {
		if a := wellknown.Broadcast(own); a.IsValid() {
			broadcast = binary.BigEndian.Uint32(a.AsSlice())
		}
	}
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtProto},
		bpf.JumpIf{Val: unix.ETH_P_IPV6, SkipFalse: 2},
		bpf.LoadAbsolute{Off: 24, Size: 1},
		bpf.JumpIf{Val: 0xff, SkipTrue: 6, SkipFalse: 7},
		bpf.JumpIf{Val: unix.ETH_P_IP, SkipFalse: 6},
		bpf.LoadAbsolute{Off: 16, Size: 4},
		bpf.JumpIf{Val: broadcast, SkipTrue: 3},
		bpf.JumpIf{Val: math.MaxUint32, SkipTrue: 2},
		bpf.ALUOpConstant{Op: bpf.ALUOpShiftRight, Val: 28},
		bpf.JumpIf{Val: 0xe, SkipFalse: 1},
	}
}

// insideFilter accepts the packets of relays on a WireGuard device. Their addresses begin like this node's.
func insideFilter(own netip.Addr) []bpf.Instruction {
	a := own.As16()
	return []bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtProto},
		bpf.JumpIf{Val: unix.ETH_P_IPV6, SkipFalse: 5},
		bpf.LoadAbsolute{Off: 6, Size: 2},
		bpf.JumpIf{Val: wellknown.RelayProtocol<<8 | wellknown.RelayHopLimit, SkipFalse: 3},
		bpf.LoadAbsolute{Off: 8, Size: 4},
		bpf.JumpIf{Val: binary.BigEndian.Uint32(a[:]), SkipFalse: 1},
	}
}
