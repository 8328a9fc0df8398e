// Package sockdiag lists and destroys the sockets of a network namespace with sock_diag(7). It can also probe TCP
// connections and turn on their keepalive.
//
// The tables in /proc have the same information, but each read scans all connections of the host, which takes
// milliseconds.
package sockdiag

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Sizes and offsets of struct inet_diag_req_v2 and struct inet_diag_msg in linux/inet_diag.h.
const (
	requestSize  = 56
	statesOffset = 4
	idSize       = 48 // struct inet_diag_sockid, which both have

	messageSize      = 72
	portOffset       = 4 // in network byte order
	remotePortOffset = 6
	addrOffset       = 8
	remoteAddrOffset = 24
	deviceOffset     = 40
	inodeOffset      = 68
)

// States of the kernel's tcp_states.h, and the mask of all up to TCP_CLOSING.
const stateSynSent, stateFinWait2, stateTimeWait, stateCloseWait, stateListen, allStates = 2, 5, 6, 8, 10, 1<<12 - 1

// Socket is a socket of TCP or UDP. The port of Remote is zero if it is not connected.
type Socket struct {
	Protocol      uint8
	Local, Remote netip.AddrPort
	// Connecting says that a TCP socket waits for the response to its SYN.
	Connecting bool
	// Finished says that its process has closed a TCP socket, and that the peer has received everything.
	Finished bool
	// PeerClosed says that only the peer has closed its side of a TCP connection.
	PeerClosed bool
	// Device is the index of the interface that the socket is bound to, or zero.
	Device int
	// OnlyIPv6 says that a listening socket of IPv6 accepts no IPv4.
	OnlyIPv6 bool

	family uint8
	id     [idSize]byte
	inode  uint32
}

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
	sockets, err := c.list(unix.IPPROTO_TCP, 1<<stateListen)
	var all []Listener
	for _, s := range sockets {
		all = append(all, Listener{s.Local, s.inode})
	}
	return all, err
}

// Sockets returns the sockets of TCP and UDP, except for those in TIME-WAIT. If the kernel lacks the module for one protocol, it returns
// those of the other with the error.
func (c *Conn) Sockets() ([]Socket, error) {
	tcp, tcpErr := c.list(unix.IPPROTO_TCP, allStates&^(1<<stateTimeWait))
	udp, udpErr := c.list(unix.IPPROTO_UDP, allStates)
	return append(tcp, udp...), firstOf(tcpErr, udpErr)
}

// Connections returns all TCP sockets that have a peer, also those in TIME-WAIT.
func (c *Conn) Connections() ([]Socket, error) {
	return c.list(unix.IPPROTO_TCP, allStates&^(1<<stateListen))
}

// Receivers returns the listening sockets of TCP, and all of UDP.
func (c *Conn) Receivers() ([]Socket, error) {
	tcp, tcpErr := c.list(unix.IPPROTO_TCP, 1<<stateListen)
	udp, udpErr := c.list(unix.IPPROTO_UDP, allStates)
	return append(tcp, udp...), firstOf(tcpErr, udpErr)
}

// ErrOnlyTCP means that the result has the sockets of TCP, but the kernel does not list those of UDP (CONFIG_INET_UDP_DIAG).
var ErrOnlyTCP = errors.New("cannot list the sockets of UDP")

func firstOf(tcpErr, udpErr error) error {
	if tcpErr != nil || udpErr == nil {
		return tcpErr
	}
	return fmt.Errorf("%w: %w", ErrOnlyTCP, udpErr)
}

// TakesIPv6 reports whether a socket is one of IPv6.
func (s Socket) TakesIPv6() bool {
	return s.family == unix.AF_INET6 && (s.Local.Addr().Is6() || s.Local.Addr().IsUnspecified())
}

// EachConnection visits the unfinished TCP connections of a local address, in the calling thread's network namespace.
func EachConnection(a netip.Addr, visit func(*Conn, Socket)) error {
	c, err := Open()
	if err != nil {
		return err
	}
	defer c.Close()
	all, err := c.list(unix.IPPROTO_TCP, allStates&^(1<<stateTimeWait|1<<stateListen))
	for _, s := range all {
		if s.Local.Addr() == a && s.Remote.Port() != 0 && !s.Finished {
			visit(c, s)
		}
	}
	return err
}

// Destroy aborts a socket that Sockets has returned, and resets its connection. The kernel needs CONFIG_INET_DIAG_DESTROY.
func (c *Conn) Destroy(s Socket) error {
	_, err := c.exchange(nil, request(unix.SOCK_DESTROY, unix.NLM_F_ACK, s, allStates))
	return err
}

func (c *Conn) list(protocol uint8, states uint32) (all []Socket, err error) {
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		if all, err = c.exchange(all, request(unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, Socket{Protocol: protocol, family: family}, states)); err != nil {
			return nil, err
		}
	}
	for i := range all {
		all[i].Protocol = protocol
	}
	return all, nil
}

// exchange sends a request, and appends the sockets of its responses.
func (c *Conn) exchange(all []Socket, request []byte) ([]Socket, error) {
	if err := unix.Sendto(c.fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, os.NewSyscallError("sendto", err)
	}
	buffer := make([]byte, 32<<10) // the kernel's messages are smaller
	for last := false; !last; {
		n, _, err := unix.Recvfrom(c.fd, buffer, 0)
		if err != nil {
			return nil, os.NewSyscallError("recvfrom", err)
		}
		if all, last, err = appendSockets(all, buffer[:n]); err != nil {
			return nil, fmt.Errorf("sock_diag: %w", err)
		}
	}
	return all, nil
}

func request(kind, flags uint16, s Socket, states uint32) []byte {
	out := make([]byte, unix.SizeofNlMsghdr+requestSize)
	binary.NativeEndian.PutUint32(out, uint32(len(out)))
	binary.NativeEndian.PutUint16(out[4:], kind)
	binary.NativeEndian.PutUint16(out[6:], unix.NLM_F_REQUEST|flags)
	body := out[unix.SizeofNlMsghdr:]
	body[0], body[1] = s.family, s.Protocol
	binary.NativeEndian.PutUint32(body[statesOffset:], states)
	copy(body[requestSize-idSize:], s.id[:])
	return out
}

// appendSockets appends the sockets of a response, and reports whether it is the last one.
func appendSockets(all []Socket, response []byte) (_ []Socket, last bool, err error) {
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
			all = append(all, socketOf(body))
		}
		response = response[min(len(response), (size+unix.NLMSG_ALIGNTO-1)&^(unix.NLMSG_ALIGNTO-1)):]
	}
	if len(response) > 0 {
		return all, true, fmt.Errorf("invalid response with %d bytes left", len(response))
	}
	return all, false, nil
}

func socketOf(message []byte) Socket {
	family, state, inode := message[0], message[1], binary.NativeEndian.Uint32(message[inodeOffset:])
	end := func(addrOffset, portOffset int) netip.AddrPort {
		addr := netip.AddrFrom16([16]byte(message[addrOffset:])).Unmap()
		if family == unix.AF_INET {
			addr = netip.AddrFrom4([4]byte(message[addrOffset:]))
		}
		return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(message[portOffset:]))
	}
	return Socket{
		Local: end(addrOffset, portOffset), Remote: end(remoteAddrOffset, remotePortOffset),
		Connecting: state == stateSynSent, Finished: state == stateFinWait2 && inode == 0, PeerClosed: state == stateCloseWait,
		Device: int(binary.NativeEndian.Uint32(message[deviceOffset:])), OnlyIPv6: onlyIPv6(message[messageSize:]),
		family: family, id: [idSize]byte(message[portOffset:]), inode: inode,
	}
}

// onlyIPv6 returns the value of the attribute INET_DIAG_SKV6ONLY.
func onlyIPv6(attributes []byte) bool {
	const kind, header = 11, unix.SizeofNlAttr
	for len(attributes) > header && binary.NativeEndian.Uint16(attributes[2:]) != kind {
		size := (int(binary.NativeEndian.Uint16(attributes)) + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1)
		attributes = attributes[min(max(size, header), len(attributes)):]
	}
	return len(attributes) > header && attributes[header] != 0
}
