package probe

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mdlayher/socket"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// The sockets of this file send and receive packets on devices, past routes and the packet filter. They require CAP_NET_RAW.

// sender is a packet socket that receives nothing.
type sender struct{ fd int }

// senders has a sender for whole frames, and one for those of tcpFrame.
type senders struct{ frames, segments sender }

func openSenders() (*senders, error) {
	frames, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0) // protocol 0 receives nothing
	if err != nil {
		return nil, fmt.Errorf("packet socket: %w", err)
	}
	segments, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("packet socket: %w", err), unix.Close(frames))
	}
	s := &senders{sender{frames}, sender{segments}}
	if err := unix.SetsockoptInt(segments, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1); err != nil {
		return nil, errors.Join(fmt.Errorf("packet socket with offloads: %w", err), s.close())
	}
	return s, nil
}

func (s *senders) close() error {
	return errors.Join(unix.Close(s.frames.fd), unix.Close(s.segments.fd))
}

// Send sends a packet of an EtherType, which begins with the link's header if the device has one. It does not block.
func (s sender) Send(ifindex int, protocol uint16, packet []byte) error {
	return unix.Sendto(s.fd, packet, unix.MSG_DONTWAIT, &unix.SockaddrLinklayer{Protocol: networkOrder(protocol), Ifindex: ifindex})
}

func networkOrder(v uint16) uint16 { return v<<8 | v>>8 }

// tap is a place where messages are received. Its offsets count from the end of the link's header.
type tap struct {
	// ifindex is the device, or zero for all.
	ifindex int
	// protocol is an EtherType. Such packets are received after the programs on the device have passed them, and before the packet
	// filter sees them. With unix.ETH_P_ALL, packets are received before the programs.
	protocol uint16
	// offset is that of the message.
	offset uint32
	// source is how the source address at the offset sourceAt begins. It keeps the packets of containers out, unless it is zero.
	sourceAt, source uint32
	encrypted        bool
}

// received is the beginning of a packet, without the link's header.
type received struct {
	data []byte
	// trusted says that it needs no checksum, because it has never left the memory of a machine, as between virtual ones.
	trusted bool
	// at is when the kernel has received it, by the wall clock.
	at time.Time
}

const (
	// snapLength is enough for all headers and a message, in bytes.
	snapLength = 256
	// receiveBuffer holds the packets that arrive while the daemon gets no CPU time, in bytes.
	receiveBuffer = 1 << 20
)

func (t tap) filter() ([]bpf.RawInstruction, error) {
	var program []bpf.Instruction
	require := func(offset, word uint32) {
		program = append(program, bpf.LoadAbsolute{Off: offset, Size: 4}, bpf.JumpIf{Val: word, SkipTrue: 1}, bpf.RetConstant{})
	}
	if t.source != 0 {
		require(t.sourceAt, t.source)
	}
	require(t.offset, binary.BigEndian.Uint32([]byte(magic)))
	return bpf.Assemble(append(program, bpf.RetConstant{Val: snapLength}))
}

// listener passes on the messages of a tap.
type listener struct {
	conn  *socket.Conn
	ended chan struct{}
}

// listen calls got for each message, from another goroutine.
func (t tap) listen(got func(message, received)) (*listener, error) {
	filter, err := t.filter()
	if err != nil {
		return nil, err
	}
	conn, err := socket.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, 0, "packet", nil)
	if err != nil {
		return nil, err
	}
	err = cmp.Or(
		conn.SetBPF(filter), conn.SetReadBuffer(receiveBuffer),
		conn.SetsockoptInt(unix.SOL_PACKET, unix.PACKET_AUXDATA, 1), conn.SetsockoptInt(unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		conn.SetsockoptInt(unix.SOL_SOCKET, unix.SO_TIMESTAMPNS_NEW, 1),
		conn.Bind(&unix.SockaddrLinklayer{Protocol: networkOrder(t.protocol), Ifindex: t.ifindex}),
	)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen on device %d: %w", t.ifindex, err), conn.Close())
	}
	l := &listener{conn, make(chan struct{})}
	go l.receive(int(t.offset), got)
	return l, nil
}

func (l *listener) receive(offset int, got func(message, received)) {
	defer close(l.ended)
	data, control := make([]byte, snapLength), make([]byte, 128)
	for {
		n, oobn, _, _, err := l.conn.Recvmsg(context.Background(), data, control, 0)
		if errors.Is(err, unix.EBADF) || errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil { // the kernel reports once that the device is down
			continue
		}
		if m, ok := parseMessage(data[min(offset, n):n]); ok {
			got(m, describe(data[:n], control[:oobn]))
		}
	}
}

// describe returns a packet with what its control messages say.
func describe(data, control []byte) received {
	p := received{data: data, at: time.Now()}
	messages, _ := unix.ParseSocketControlMessage(control) // the kernel has written them
	for _, m := range messages {
		switch m.Header.Level {
		case unix.SOL_PACKET: // the status is the first field of struct tpacket_auxdata, see packet(7)
			p.trusted = binary.NativeEndian.Uint32(m.Data)&unix.TP_STATUS_CSUMNOTREADY != 0
		case unix.SOL_SOCKET:
			p.at = time.Unix(int64(binary.NativeEndian.Uint64(m.Data)), int64(binary.NativeEndian.Uint64(m.Data[8:])))
		}
	}
	return p
}

// close returns after the last call of got.
func (l *listener) close() {
	_ = l.conn.Close() // it has nothing to flush
	<-l.ended
}
