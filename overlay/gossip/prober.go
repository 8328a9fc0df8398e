package gossip

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// prober tests whether a machine is alive by starting a TCP connection that never carries data. Peers listen with TCP_DEFER_ACCEPT
// (transport.go), so the kernels handle the probe, and no process on either side wakes up for the reply.
type prober interface {
	// probe aborts the previous attempt and starts a new one.
	probe()
	// answered reports whether the machine has accepted or refused the connection by now.
	answered() bool
	close()
}

// socketProber probes with a non-blocking socket. Its system calls never block, so they bypass the Go scheduler; see tick.Every.
type socketProber struct {
	fd int
	// at is the address as struct sockaddr_in or sockaddr_in6.
	at []byte
}

// openProber returns a prober for addr. Errors are local, such as reaching the limit of open files.
func (d dialer) openProber(addr netip.AddrPort) (prober, error) {
	family, ip, flow := unix.AF_INET, addr.Addr().Unmap(), 0
	if ip.Is6() {
		family, flow = unix.AF_INET6, 4
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	if err := bindSource(fd, d.source(addr)); err != nil {
		return nil, errors.Join(os.NewSyscallError("bind", err), unix.Close(fd))
	}
	at := binary.NativeEndian.AppendUint16(nil, uint16(family))
	at = binary.BigEndian.AppendUint16(at, addr.Port())
	at = append(at, make([]byte, flow)...)
	at = append(at, ip.AsSlice()...)
	return &socketProber{fd, append(at, make([]byte, unix.SizeofSockaddrInet6-len(at))...)}, nil
}

// bindSource sets the source address of a socket, unless it is the zero Addr.
func bindSource(fd int, source netip.Addr) error {
	switch {
	case source.Is4():
		return unix.Bind(fd, &unix.SockaddrInet4{Addr: source.As4()})
	case source.Is6():
		return unix.Bind(fd, &unix.SockaddrInet6{Addr: source.As16()})
	}
	return nil
}

func (d *socketProber) probe() {
	// Connecting to AF_UNSPEC resets the connection. A normal close would make the peer's kernel deliver it to the daemon.
	d.connect(make([]byte, unix.SizeofSockaddrInet6))
	d.connect(d.at)
}

// connect ignores errors, since answered has the result.
func (d *socketProber) connect(at []byte) {
	_, _, _ = unix.RawSyscall(unix.SYS_CONNECT, uintptr(d.fd), uintptr(unsafe.Pointer(&at[0])), uintptr(len(at)))
}

// States of a connection (tcp_states.h).
const tcpSynSent, tcpClose = 2, 7

func (d *socketProber) answered() bool {
	switch state := d.option(unix.IPPROTO_TCP, unix.TCP_INFO) & 0xff; state { // the first byte of struct tcp_info
	case tcpSynSent:
		return false
	case tcpClose:
		return unix.Errno(d.option(unix.SOL_SOCKET, unix.SO_ERROR)) == unix.ECONNREFUSED
	}
	return true
}

// option returns the first four bytes of a socket option.
func (d *socketProber) option(level, name uintptr) uint32 {
	var value [4]byte
	size := uint32(len(value))
	_, _, _ = unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(d.fd), level, name, uintptr(unsafe.Pointer(&value)), uintptr(unsafe.Pointer(&size)), 0)
	return binary.LittleEndian.Uint32(value[:])
}

func (d *socketProber) close() {
	d.connect(make([]byte, unix.SizeofSockaddrInet6))
	_ = unix.Close(d.fd)
}

// reachProber is a prober that calls Config.Reach.
type reachProber struct {
	reach func(context.Context) bool
	yes   *atomic.Bool
	end   context.CancelFunc
}

func (d *reachProber) probe() {
	d.close()
	ctx, cancel := context.WithCancel(context.Background())
	yes := new(atomic.Bool)
	d.yes, d.end = yes, cancel
	go func() { yes.Store(d.reach(ctx)) }()
}

func (d *reachProber) answered() bool { return d.yes.Load() }

func (d *reachProber) close() {
	if d.end != nil {
		d.end()
	}
}
