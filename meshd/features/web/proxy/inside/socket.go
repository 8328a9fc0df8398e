package inside

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

var ownNamespace = sync.OnceValues(func() (*os.File, error) { return os.Open("/proc/thread-self/ns/net") })

// control calls do with the descriptor of c.
func control(c syscall.Conn, do func(fd int) error) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) { err = do(int(fd)) })
	return cmp.Or(closed, err)
}

// freePort closes a listener, unless it is closed. Close alone leaves the port taken while another call of it is under way, or while a child
// process that is starting has the descriptor.
func freePort(l *net.TCPListener) {
	_ = control(l, func(fd int) error { return unix.Shutdown(fd, unix.SHUT_RD) })
	l.Close()
}

// within calls do on a thread in a network namespace.
func within(ns *os.File, do func() error) error {
	own, err := ownNamespace()
	if err != nil {
		return err
	}
	enter := func(fd int) error { return unix.Setns(fd, unix.CLONE_NEWNET) }
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		err := control(ns, enter)
		if err == nil {
			err = do()
		}
		if control(own, enter) == nil { // otherwise the thread ends with this goroutine
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// socketIn returns a Control function for package net, which replaces the new socket by one of ns. So no thread stays
// in the namespace while a connection is made.
func socketIn(ns *os.File, reuseAddress int) func(string, string, syscall.RawConn) error {
	return func(network, _ string, raw syscall.RawConn) error {
		family := unix.AF_INET
		if network == "tcp6" {
			family = unix.AF_INET6
		}
		return within(ns, func() error {
			s, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			defer unix.Close(s)
			closed := raw.Control(func(fd uintptr) { err = unix.Dup3(s, int(fd), unix.O_CLOEXEC) })
			return cmp.Or(closed, err, unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEADDR, reuseAddress))
		})
	}
}

const (
	// probeTime is the interval of keep-alive probes to a task, and deadTime how long its kernel may leave them or data unacknowledged.
	probeTime, deadTime = 3 * time.Second, 12 * time.Second
)

// Dial connects to an address as the caller would.
func (c *Caller) Dial(ctx context.Context, d net.Dialer, to netip.AddrPort) (net.Conn, error) {
	d.Control, d.KeepAliveConfig = socketIn(c.ns, 0), net.KeepAliveConfig{Enable: true, Idle: probeTime, Interval: probeTime}
	conn, err := d.DialContext(ctx, "tcp", to.String())
	if err == nil {
		key := ends{conn.LocalAddr().String(), to}
		c.dialed.Store(key, conn)
		watchPeer(conn.(*net.TCPConn), func() { c.dialed.CompareAndDelete(key, conn) })
	}
	return conn, err
}

type ends struct {
	from string
	to   netip.AddrPort
}

// loops reports whether an accepted connection comes from Dial, because its destination is still redirected.
func (c *Caller) loops(conn net.Conn, to netip.AddrPort) bool {
	own, ok := c.dialed.Load(ends{conn.RemoteAddr().String(), to})
	return ok && control(own.(*net.TCPConn), func(int) error { return nil }) == nil
}

// watchPeer closes a connection once its peer is dead. TCP_USER_TIMEOUT would also end uploads to a task that pauses reading.
func watchPeer(conn *net.TCPConn, closed func()) {
	time.AfterFunc(probeTime, func() {
		err := control(conn, func(fd int) error {
			info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
			if err == nil && max(info.Retransmits, info.Probes) > 1 && time.Duration(info.Last_ack_recv)*time.Millisecond > deadTime {
				return unix.ETIMEDOUT
			}
			return err
		})
		if err == nil {
			watchPeer(conn, closed)
			return
		}
		_ = conn.SetLinger(0) // or the request could still arrive after it has failed
		conn.Close()
		closed()
	})
}

// destination returns the address that the client of a redirected connection has called.
func destination(conn *net.TCPConn) (to netip.AddrPort, err error) {
	local := conn.LocalAddr().(*net.TCPAddr).AddrPort()
	err = control(conn, func(fd int) error { // package unix has no getters for socket addresses, but these have room for one
		if local.Addr().Is4() {
			a, err := unix.GetsockoptIPv6Mreq(fd, unix.SOL_IP, unix.SO_ORIGINAL_DST)
			to = netip.AddrPortFrom(netip.AddrFrom4([4]byte(a.Multiaddr[4:])), binary.BigEndian.Uint16(a.Multiaddr[2:]))
			return err
		}
		a, err := unix.GetsockoptIPv6MTUInfo(fd, unix.SOL_IPV6, unix.SO_ORIGINAL_DST)
		to = netip.AddrPortFrom(netip.AddrFrom16(a.Addr.Addr), binary.BigEndian.Uint16(binary.NativeEndian.AppendUint16(nil, a.Addr.Port)))
		return err
	})
	if to == local {
		return to, fmt.Errorf("the connection to %s was not redirected", to)
	}
	return to, err
}

// ignoreSYN makes a listener drop new connections, whose clients then try again.
func ignoreSYN(fd int) error {
	const flags, syn = 13, 2
	code := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: flags},
		{Code: unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K, K: syn, Jf: 1},
		{Code: unix.BPF_RET},
		{Code: unix.BPF_RET, K: ^uint32(0)},
	}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})
}

// queued reports whether a connection waits to be accepted.
func queued(l *net.TCPListener) (waits bool) {
	_ = control(l, func(fd int) error {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		waits = n != 0
		return err
	})
	return waits
}
