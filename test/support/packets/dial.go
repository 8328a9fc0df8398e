package packets

import (
	"errors"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Dialer describes a connection. Unlike a net.Dialer, it can be sent to a virtual machine.
type Dialer struct {
	Network, To string
	// From is the local address. The kernel chooses the parts that are zero.
	From    netip.AddrPort
	Timeout time.Duration
	// If Segment is not zero, the kernel or the card splits what is written to a UDP socket into datagrams of that size, as for QUIC.
	Segment int
}

// Dial opens the connection in the network namespace of the calling thread.
func (d Dialer) Dial() (net.Conn, error) {
	dialer := net.Dialer{Timeout: d.Timeout, Control: d.configure}
	switch {
	case d.From == netip.AddrPort{}:
	case strings.HasPrefix(d.Network, "udp"):
		dialer.LocalAddr = net.UDPAddrFromAddrPort(d.From)
	default:
		dialer.LocalAddr = net.TCPAddrFromAddrPort(d.From)
	}
	return dialer.Dial(d.Network, d.To)
}

// configure also lets two connections to different servers share a local port.
func (d Dialer) configure(_, _ string, c syscall.RawConn) error {
	var inner error
	outer := c.Control(func(fd uintptr) {
		inner = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
		if d.Segment != 0 {
			inner = errors.Join(inner, unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_SEGMENT, d.Segment))
		}
	})
	return errors.Join(outer, inner)
}
