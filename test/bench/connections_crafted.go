package main

import (
	"encoding/binary"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
)

// crafter plays both ends of many TCP connections with raw sockets. A packet crosses all virtual devices before its system call
// returns, so neither end has to wait for the other.
type crafter struct {
	clientNS, serverNS string
	entry, server      netip.Addr
	connections        int
}

// segment is a TCP segment without data.
type segment struct {
	byServer bool
	flags    byte
	seq, ack uint32
}

const flagSYN, flagPSH, flagACK = 0x02, 0x08, 0x10

func handshake() []segment {
	return []segment{{false, flagSYN, 100, 0}, {true, flagSYN | flagACK, 500, 101}, {false, flagACK, 101, 501}}
}

// signsOfLife begins with the server, since a packet of the client could create a lost entry again.
func signsOfLife() []segment {
	return []segment{{true, flagPSH | flagACK, 501, 101}, {false, flagPSH | flagACK, 101, 501}}
}

// play sends the segments on each connection. The clients have 4,096 addresses.
func (c crafter) play(segments []segment) error {
	client, err := rawSocket(c.clientNS)
	if err != nil {
		return err
	}
	defer unix.Close(client)
	server, err := rawSocket(c.serverNS)
	if err != nil {
		return err
	}
	defer unix.Close(server)
	for i := range c.connections {
		visitor := netip.AddrPortFrom(netip.AddrFrom4([4]byte{100, 64, byte(1 + i>>8&15), byte(i)}), uint16(2000+i>>12))
		for _, s := range segments {
			fd, from, to := client, visitor, netip.AddrPortFrom(c.entry, craftedPort)
			if s.byServer {
				fd, from, to = server, netip.AddrPortFrom(c.server, craftedPort), visitor
			}
			if err := unix.Sendto(fd, s.packet(from, to), 0, &unix.SockaddrInet4{Addr: to.Addr().As4()}); err != nil {
				return err
			}
		}
	}
	return nil
}

func rawSocket(netns string) (fd int, err error) {
	ns, err := os.Open(netns)
	if err != nil {
		return 0, err
	}
	defer ns.Close()
	err = link.InContainer(ns, func() (err error) {
		fd, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		return err
	})
	return fd, err
}

// packet returns the segment in an IPv4 packet, whose length and checksum the kernel sets.
func (s segment) packet(from, to netip.AddrPort) []byte {
	const tcpLength = 20
	order := binary.BigEndian
	p := slices.Concat([]byte{0x45, 0, 0, 0, 0, 0, 0x40, 0, 64, unix.IPPROTO_TCP, 0, 0}, from.Addr().AsSlice(), to.Addr().AsSlice())
	p = order.AppendUint16(order.AppendUint16(p, from.Port()), to.Port())
	p = order.AppendUint32(order.AppendUint32(p, s.seq), s.ack)
	p = append(p, tcpLength/4<<4, s.flags, 0xff, 0xff, 0, 0, 0, 0)
	sum := uint32(unix.IPPROTO_TCP + tcpLength)
	for word := range slices.Chunk(p[12:], 2) { // from the addresses on
		sum += uint32(order.Uint16(word))
		sum = sum&0xffff + sum>>16
	}
	order.PutUint16(p[len(p)-4:], ^uint16(sum))
	return p
}
