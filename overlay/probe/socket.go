package probe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// packetFilter selects the packets that a packetSocket receives.
type packetFilter struct {
	// Ifindex is the device, or zero for all.
	Ifindex int
	// Protocol is an EtherType. Such packets are received after the programs on the device have passed them, and before the
	// packet filter sees them. With unix.ETH_P_ALL, packets are received before the programs, and outgoing ones too.
	Protocol uint16
	// Word has to be at Offset, which counts from the end of the link's header.
	Offset, Word uint32
}

// packetSocket sends or receives packets on devices, past routes and the packet filter. It requires CAP_NET_RAW.
type packetSocket struct{ fd int }

// openSender opens a packetSocket that receives nothing.
func openSender() (*packetSocket, error) { return openPacketSocket(unix.SOCK_RAW) }

func openPacketSocket(kind int) (*packetSocket, error) {
	fd, err := unix.Socket(unix.AF_PACKET, kind|unix.SOCK_CLOEXEC, 0) // protocol 0 receives nothing
	if err != nil {
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	return &packetSocket{fd}, nil
}

// openReceiver opens a packetSocket that receives packets without the link's header.
func openReceiver(f packetFilter) (*packetSocket, error) {
	s, err := openPacketSocket(unix.SOCK_DGRAM)
	if err != nil {
		return nil, err
	}
	program, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: f.Offset, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: f.Word, SkipFalse: 1},
		bpf.RetConstant{Val: 1 << 16},
		bpf.RetConstant{},
	})
	if err == nil {
		filter := make([]unix.SockFilter, len(program))
		for i, in := range program {
			filter[i] = unix.SockFilter{Code: in.Op, Jt: in.Jt, Jf: in.Jf, K: in.K}
		}
		attached := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		err = unix.SetsockoptSockFprog(s.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &attached)
	}
	if err == nil {
		err = unix.SetsockoptInt(s.fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1)
	}
	if err == nil {
		err = unix.Bind(s.fd, &unix.SockaddrLinklayer{Protocol: networkOrder(f.Protocol), Ifindex: f.Ifindex})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on device %d: %w", f.Ifindex, err), s.Close())
	}
	return s, nil
}

func networkOrder(v uint16) uint16 { return v<<8 | v>>8 }

// Send sends a packet of an EtherType, which begins with the link's header if the device has one. It does not block.
func (s *packetSocket) Send(ifindex int, protocol uint16, packet []byte) error {
	return unix.Sendto(s.fd, packet, unix.MSG_DONTWAIT, &unix.SockaddrLinklayer{Protocol: networkOrder(protocol), Ifindex: ifindex})
}

// received is a packet without the link's header.
type received struct {
	data []byte
	// trusted says that it needs no checksum, because it has never left the memory of a machine, as between virtual ones.
	trusted bool
}

// Next waits for a packet, and writes it to buf. It has no data if none arrived in time.
func (s *packetSocket) Next(buf []byte, wait time.Duration) (received, error) {
	fds := []unix.PollFd{{Fd: int32(s.fd), Events: unix.POLLIN}}
	n, err := unix.Poll(fds, int(max(0, wait.Milliseconds())))
	if n <= 0 || err != nil {
		if errors.Is(err, unix.EINTR) {
			err = nil
		}
		return received{}, err
	}
	control := make([]byte, 64)
	n, _, _, _, err = unix.Recvmsg(s.fd, buf, control, unix.MSG_DONTWAIT)
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.ENETDOWN) { // the device is being replaced
		return received{}, nil
	}
	status := binary.NativeEndian.Uint32(control[unix.CmsgLen(0):]) // the first field of struct tpacket_auxdata, packet(7)
	return received{buf[:max(n, 0)], status&unix.TP_STATUS_CSUMNOTREADY != 0}, err
}

// Close closes the socket.
func (s *packetSocket) Close() error { return unix.Close(s.fd) }
