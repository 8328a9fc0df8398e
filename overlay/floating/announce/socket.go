package announce

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// channel is a kind of frames on a device. All addresses share its socket, since each packet of the protocol passes every socket.
type channel struct {
	ifindex  int
	protocol uint16
	// pings have their own socket, because anybody on the internet can fill it.
	pings bool
}

// channels returns those that an address needs on a device.
func channels(ifindex int, a netip.Addr) []channel {
	if a.Is4() {
		return []channel{{ifindex, unix.ETH_P_ARP, false}, {ifindex, unix.ETH_P_IP, true}}
	}
	return []channel{{ifindex, unix.ETH_P_IPV6, false}, {ifindex, unix.ETH_P_IPV6, true}}
}

// socket is a packet socket that never blocks. Its frames bypass the node's firewall.
type socket struct {
	channel
	fd int
}

const (
	// longestFrame is how much of a frame is read.
	longestFrame = 160
	// bufferSize has room for the answers about all addresses, also with drivers that use a page for each frame.
	bufferSize = 1 << 20
	// maxBatch bounds the time that a flood can take from the caller.
	maxBatch = 4096
)

func openSocket(c channel, about []netip.Addr) (*socket, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, bufferSize) // refused in user namespaces
	s, protocol := &socket{c, fd}, binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, c.protocol))
	if err := errors.Join(s.filter(about), unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: c.ifindex, Protocol: protocol})); err != nil {
		s.close()
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	return s, nil
}

func (s *socket) close() { _ = unix.Close(s.fd) }

// filter lets only frames pass that may concern these addresses, so that other traffic cannot displace an answer.
func (s *socket) filter(about []netip.Addr) error {
	var program []bpf.Instruction
	require := func(load bpf.Instruction, test bpf.JumpTest, value uint32) {
		program = append(program, load, bpf.JumpIf{Cond: test, Val: value, SkipTrue: 1}, bpf.RetConstant{})
	}
	accept := func(offset uint32, words ...[]byte) {
		program = append(program, bpf.LoadAbsolute{Off: etherSize + offset, Size: 4})
		for _, w := range words {
			program = append(program, bpf.JumpIf{Val: binary.BigEndian.Uint32(w), SkipFalse: 1}, bpf.RetConstant{Val: longestFrame})
		}
	}
	var ends [][]byte
	for _, a := range about {
		b := a.As16()
		ends = append(ends, b[12:])
	}
	// A device also shows the frames of its VLANs, and in promiscuous mode those for other machines.
	require(bpf.LoadExtension{Num: bpf.ExtInterfaceIndex}, bpf.JumpEqual, uint32(s.ifindex))
	require(bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpLessThan, unix.PACKET_OTHERHOST)
	switch s.protocol {
	case unix.ETH_P_ARP:
		accept(14, ends...)
		accept(18, []byte(challengeMark))
	case unix.ETH_P_IP:
		require(bpf.LoadAbsolute{Off: etherSize + 9, Size: 1}, bpf.JumpEqual, unix.IPPROTO_ICMP)
		accept(ip4Size+icmpSize, []byte(pingMark))
	default:
		require(bpf.LoadAbsolute{Off: etherSize + 6, Size: 1}, bpf.JumpEqual, unix.IPPROTO_ICMPV6)
		if s.pings {
			accept(ip6Size+icmpSize, []byte(pingMark))
			break
		}
		require(bpf.LoadAbsolute{Off: etherSize + 7, Size: 1}, bpf.JumpEqual, onLink)
		require(bpf.LoadAbsolute{Off: etherSize + ip6Size, Size: 1}, bpf.JumpGreaterOrEqual, solicitation)
		accept(ip6Size+discoverySize-4, ends...)
	}
	raw, err := bpf.Assemble(append(program, bpf.RetConstant{}))
	if err != nil {
		return err
	}
	var code []unix.SockFilter
	for _, i := range raw {
		code = append(code, unix.SockFilter{Code: i.Op, Jt: i.Jt, Jf: i.Jf, K: i.K})
	}
	return unix.SetsockoptSockFprog(s.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})
}

// send ignores errors, since any frame may get lost.
func (s *socket) send(frame []byte) { _, _ = unix.Write(s.fd, frame) }

// receive passes on the messages that have arrived.
func (s *socket) receive(handle func(message)) {
	var frame [longestFrame]byte
	for range maxBatch {
		n, err := unix.Read(s.fd, frame[:])
		if err == nil {
			handle(parse(frame[:n]))
		} else if !errors.Is(err, unix.ENETDOWN) { // which is reported once after the device was down
			return
		}
	}
}
