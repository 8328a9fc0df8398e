package sockdiag

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Tickle sends a TCP acknowledgement with wrong numbers, from the calling thread's network namespace. The socket at to responds with the
// right ones (RFC 9293, 3.10.7.4). A working connection is not affected. One that its other end has lost gets a reset, although it is idle.
//
// It sends an ACK, which passes firewalls that do not track the connection, and a SYN-ACK, which Linux's NAT translates even outside of
// the window. It fails only if it can send neither.
func Tickle(from, to netip.AddrPort) error {
	fd, err := openRaw(to.Addr())
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if first, second := send(fd, from, to, ack), send(fd, from, to, syn|ack); first != nil {
		return second
	}
	return nil
}

// Probe sends only that ACK, to many sockets of a local address. Each connection has the local end first. For one that the kernel
// does not have, it sends the other end a reset.
func Probe(local netip.Addr, connections [][2]netip.AddrPort) error {
	fd, err := openRaw(local)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	for _, ends := range connections {
		err = cmp.Or(err, send(fd, ends[1], ends[0], ack))
	}
	return err
}

const ack, syn = 0x10, 0x02

func openRaw(to netip.Addr) (fd int, err error) {
	family := unix.AF_INET6
	if to.Is4() {
		family = unix.AF_INET
	}
	fd, err = unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	return fd, os.NewSyscallError("socket", err)
}

func send(fd int, from, to netip.AddrPort, flags byte) error {
	const size, hops = 20, 64
	addrs, segment := append(from.Addr().AsSlice(), to.Addr().AsSlice()...), make([]byte, size)
	binary.BigEndian.PutUint16(segment, from.Port())
	binary.BigEndian.PutUint16(segment[2:], to.Port())
	segment[12], segment[13], segment[14] = size/4<<4, flags, 0xff // the last is the window
	sum := unix.IPPROTO_TCP + size
	for word := range slices.Chunk(slices.Concat(addrs, segment), 2) {
		sum += int(binary.BigEndian.Uint16(word))
	}
	binary.BigEndian.PutUint16(segment[16:], ^uint16(sum%0xffff))

	target := unix.Sockaddr(&unix.SockaddrInet6{Addr: to.Addr().As16()})
	header := []byte{0x60, 0, 0, 0, 0, size, unix.IPPROTO_TCP, hops}
	if to.Addr().Is4() { // the kernel fills in the length and the checksum
		target = &unix.SockaddrInet4{Addr: to.Addr().As4()}
		header = []byte{0x45, 0, 0, 0, 0, 0, 0, 0, hops, unix.IPPROTO_TCP, 0, 0}
	}
	return os.NewSyscallError("sendto", unix.Sendto(fd, slices.Concat(header, addrs, segment), 0, target))
}
