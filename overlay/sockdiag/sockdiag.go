// Package sockdiag asks the kernel for listening TCP sockets, see sock_diag(7). The tables below /proc have the same
// information, but each reading searches all connections of the host, which takes milliseconds.
//
// This package is internal to meshd. Other modules should not import it.
package sockdiag

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Sizes and offsets of struct inet_diag_req_v2 and struct inet_diag_msg in linux/inet_diag.h.
const (
	requestSize  = 56
	statesOffset = 4

	messageSize = 72
	portOffset  = 4 // in network byte order
	addrOffset  = 8
	inodeOffset = 68
)

// stateListen is TCP_LISTEN of the kernel's tcp_states.h.
const stateListen = 10

// Listener is a listening TCP socket.
type Listener struct {
	Addr  netip.AddrPort
	Inode uint32
}

// Conn is a connection to the kernel, for one network namespace.
type Conn struct{ fd int }

// Open opens a connection for the calling thread's network namespace.
func Open() (*Conn, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	c := &Conn{fd}
	// The kernel responds at once. The limit is only for the case that it does not.
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 1}); err != nil {
		c.Close()
		return nil, os.NewSyscallError("setsockopt", err)
	}
	return c, nil
}

// Close closes the connection.
func (c *Conn) Close() { _ = unix.Close(c.fd) }

// Listeners returns the listening TCP sockets of IPv4 and IPv6. It fails if the kernel lacks the module tcp_diag.
func (c *Conn) Listeners() ([]Listener, error) {
	var all []Listener
	buffer := make([]byte, 32<<10) // the kernel's messages are smaller
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if err := unix.Sendto(c.fd, request(family), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
			return nil, os.NewSyscallError("sendto", err)
		}
		for last := false; !last; {
			n, _, err := unix.Recvfrom(c.fd, buffer, 0)
			if err != nil {
				return nil, os.NewSyscallError("recvfrom", err)
			}
			if all, last, err = appendListeners(all, buffer[:n]); err != nil {
				return nil, fmt.Errorf("sock_diag: %w", err)
			}
		}
	}
	return all, nil
}

func request(family byte) []byte {
	out := make([]byte, unix.SizeofNlMsghdr+requestSize)
	binary.NativeEndian.PutUint32(out, uint32(len(out)))
	binary.NativeEndian.PutUint16(out[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(out[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	body := out[unix.SizeofNlMsghdr:]
	body[0], body[1] = family, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(body[statesOffset:], 1<<stateListen)
	return out
}

// appendListeners appends the sockets of a response, and reports whether it is the last one.
func appendListeners(all []Listener, response []byte) (_ []Listener, last bool, err error) {
	for len(response) >= unix.SizeofNlMsghdr {
		size := int(binary.NativeEndian.Uint32(response))
		if size < unix.SizeofNlMsghdr || size > len(response) {
			break
		}
		body := response[unix.SizeofNlMsghdr:size]
		switch kind := binary.NativeEndian.Uint16(response[4:]); {
		case kind == unix.NLMSG_DONE || kind == unix.NLMSG_ERROR:
			if len(body) >= 4 {
				if code := int32(binary.NativeEndian.Uint32(body)); code < 0 {
					err = unix.Errno(-code)
				}
			}
			return all, true, err
		case kind == unix.SOCK_DIAG_BY_FAMILY && len(body) >= messageSize:
			all = append(all, listenerOf(body))
		}
		response = response[min(len(response), (size+unix.NLMSG_ALIGNTO-1)&^(unix.NLMSG_ALIGNTO-1)):]
	}
	if len(response) > 0 {
		return all, true, fmt.Errorf("invalid response with %d bytes left", len(response))
	}
	return all, false, nil
}

func listenerOf(message []byte) Listener {
	addr := netip.AddrFrom16([16]byte(message[addrOffset:])).Unmap()
	if family := message[0]; family == unix.AF_INET {
		addr = netip.AddrFrom4([4]byte(message[addrOffset:]))
	}
	return Listener{
		Addr:  netip.AddrPortFrom(addr, binary.BigEndian.Uint16(message[portOffset:])),
		Inode: binary.NativeEndian.Uint32(message[inodeOffset:]),
	}
}
