package wireguard

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// serverBind has the sockets for peers that call first. It responds from the address that was called, such as a floating one, since a NAT
// drops all else. The sockets of wireguard-go lose that address on kernels with UDP_GRO.
type serverBind struct {
	conn.Bind // is never opened
	four, six atomic.Pointer[net.UDPConn]
}

// caller is a peer, with the control message that names the address which it has called.
type caller struct {
	conn.StdNetEndpoint
	called []byte
}

// Open implements conn.Bind.
func (b *serverBind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	four, err := net.ListenUDP("udp4", &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, 0, err
	}
	b.four.Store(four)
	out, err := []conn.ReceiveFunc{receiver(four)}, ipv4.NewPacketConn(four).SetControlMessage(ipv4.FlagDst, true)
	if six, _ := net.ListenUDP("udp6", &net.UDPAddr{Port: int(port)}); six != nil { // the machine may lack IPv6
		b.six.Store(six)
		out, err = append(out, receiver(six)), cmp.Or(err, ipv6.NewPacketConn(six).SetControlMessage(ipv6.FlagDst, true))
	}
	return out, port, err
}

// Close implements conn.Bind.
func (b *serverBind) Close() (err error) {
	for _, c := range []*net.UDPConn{b.four.Swap(nil), b.six.Swap(nil)} {
		if c != nil {
			err = errors.Join(err, c.Close())
		}
	}
	return err
}

func receiver(c *net.UDPConn) conn.ReceiveFunc {
	if raw, err := c.SyscallConn(); err == nil { // the buffer only adds speed
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 7<<20) })
	}
	batches, all := ipv4.NewPacketConn(c), make([]ipv4.Message, conn.IdealBatchSize) // they also read IPv6
	for i := range all {
		all[i].OOB = make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))
	}
	last := &caller{} // garbage is costly beside the goroutines of a thousand peers
	var stream coalescer
	return func(packets [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
		if stream.waits {
			pause := unix.NsecToTimespec(coalescePause.Nanoseconds())
			_ = unix.Nanosleep(&pause, nil) // Go's timers take a millisecond; a signal may end this early
		}
		for i := range packets {
			all[i].Buffers = packets[i : i+1]
		}
		n, err := batches.ReadBatch(all[:len(packets)], 0)
		for i, m := range all[:max(n, 0)] {
			peer, _ := m.Addr.(*net.UDPAddr)
			if last.AddrPort != peer.AddrPort() || !slices.Equal(last.called, m.OOB[:m.NN]) {
				last = &caller{conn.StdNetEndpoint{AddrPort: peer.AddrPort()}, slices.Clone(m.OOB[:m.NN])}
			}
			sizes[i], from[i] = m.N, last
		}
		stream.note(sizes[:max(n, 0)])
		return n, err
	}
}

const coalescePause = 200 * time.Microsecond

// coalescer lets the packets of a stream gather, as network cards do before an interrupt. wireguard-go merges the segments of one read,
// which then cross the gateway and are acknowledged as one. Requests and responses are too short to wait.
type coalescer struct {
	largeInARow int
	waits       bool
}

func (c *coalescer) note(sizes []int) {
	const large, stream, enough = 1000, 16, 32 // bytes, packets in a row, packets in a read
	for _, size := range sizes {
		if c.largeInARow++; size < large {
			c.largeInARow = 0
		}
	}
	c.waits = c.largeInARow >= stream && len(sizes) < enough
}

// Send implements conn.Bind. It hands packets of one size to the kernel together, unless the route refuses that.
func (b *serverBind) Send(packets [][]byte, endpoint conn.Endpoint) error {
	const together = 40 // below 64 KiB
	to, known := endpoint.(*caller)
	if !known {
		return conn.ErrWrongEndpointType
	}
	c := b.four.Load()
	if to.Addr().Is6() {
		c = b.six.Load()
	}
	if c == nil {
		return net.ErrClosed
	}
	for limit := together; len(packets) > 0; {
		n, data, control := 1, packets[0], to.called
		for ; n < min(limit, len(packets)) && len(packets[n]) == len(packets[0]); n++ {
			data = append(data, packets[n]...)
		}
		if n > 1 {
			control = slices.Concat(control, segmentsOf(len(packets[0])))
		}
		switch _, _, err := c.WriteMsgUDPAddrPort(data, control, to.AddrPort); {
		case err == nil:
			packets = packets[n:]
		case n == 1:
			return err
		default:
			limit = 1
		}
	}
	return nil
}

// segmentsOf returns the control message UDP_SEGMENT; see udp(7).
func segmentsOf(size int) []byte {
	out, h := make([]byte, unix.CmsgSpace(2)), unix.Cmsghdr{Level: unix.SOL_UDP, Type: unix.UDP_SEGMENT}
	h.SetLen(unix.CmsgLen(2))
	_, _ = binary.Encode(out, binary.NativeEndian, h) // it fits
	binary.NativeEndian.PutUint16(out[unix.CmsgLen(0):], uint16(size))
	return out
}
