package tasknetwork

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// lastID numbers packets and names, since cases run at the same time.
var lastID atomic.Uint32

// crafted is a datagram in a form that the protocols allow, but that Linux would not choose.
type crafted struct {
	size int
	// piece is the length of the data in each fragment, and order shuffles the fragments unless it is zero.
	piece int
	order uint64
	// headers is the number of IPv6 extension headers before the fragment's, or of words with IPv4 options.
	headers    int
	noChecksum bool // for IPv4 only
}

func (c crafted) String() string {
	return fmt.Sprintf("UDP, %d bytes in pieces of %d, order %d, %d further headers, no checksum %t",
		c.size, c.piece, c.order, c.headers, c.noChecksum)
}

func (c crafted) fragments() int { return (8 + c.size + c.piece - 1) / c.piece }

func (c crafted) run(h host, to netip.AddrPort, patience time.Duration) outcome {
	conn, err := call{udp: true}.dial(h, newClientPort(), to, patience)
	if err != nil {
		return failed(err)
	}
	defer conn.Close()
	sent := request(c.size, 0)
	family, peer := syscall.AF_INET6, syscall.Sockaddr(&syscall.SockaddrInet6{Addr: to.Addr().As16()})
	if to.Addr().Is4() {
		family, peer = syscall.AF_INET, &syscall.SockaddrInet4{Addr: to.Addr().As4()}
	}
	err = h.do(func() error {
		fd, err := syscall.Socket(family, syscall.SOCK_RAW|syscall.SOCK_CLOEXEC, syscall.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer syscall.Close(fd)
		for _, p := range c.packets(netip.MustParseAddrPort(conn.LocalAddr().String()), to, sent) {
			if err := syscall.Sendto(fd, p, 0, peer); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return failed(err)
	}
	conn.SetDeadline(time.Now().Add(patience))
	return receive(conn, sent)
}

func words(values ...int) (b []byte) {
	for _, v := range values {
		b = binary.BigEndian.AppendUint16(b, uint16(v))
	}
	return b
}

// checksum is that of RFC 1071.
func checksum(b []byte) uint16 {
	sum := 0
	for i, v := range b {
		sum += int(v) << (8 - 8*(i%2))
	}
	return uint16(0xffff - sum%0xffff)
}

func (c crafted) packets(from, to netip.AddrPort, data []byte) (all [][]byte) {
	addrs, id := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice()), int(lastID.Add(1)%0xffff+1)
	udp := append(words(int(from.Port()), int(to.Port()), 8+len(data), 0), data...)
	if !c.noChecksum || to.Addr().Is6() {
		binary.BigEndian.PutUint16(udp[6:], checksum(slices.Concat(addrs, words(syscall.IPPROTO_UDP, len(udp)), udp)))
	}
	for at := 0; at < len(udp); at += c.piece {
		piece, more := udp[at:min(at+c.piece, len(udp))], min(1, max(0, len(udp)-at-c.piece))
		if to.Addr().Is4() { // the kernel fills in length and checksum
			header := words((0x45+c.headers)<<8, 0, id, more<<13|at/8, 64<<8|syscall.IPPROTO_UDP, 0)
			all = append(all, slices.Concat(header, addrs, bytes.Repeat([]byte{1}, 4*c.headers), piece))
			continue
		}
		next := syscall.IPPROTO_UDP
		if c.fragments() > 1 {
			piece, next = append(words(next<<8, at|more, 0, id), piece...), syscall.IPPROTO_FRAGMENT
		}
		for range c.headers {
			piece, next = append([]byte{byte(next), 0, 1, 4, 0, 0, 0, 0}, piece...), syscall.IPPROTO_DSTOPTS
		}
		all = append(all, slices.Concat(words(0x6000, 0, len(piece), next<<8|64), addrs, piece))
	}
	if c.order != 0 {
		rand.New(rand.NewPCG(c.order, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	}
	return all
}

func ping(h host, to netip.Addr, size int, patience time.Duration) outcome {
	network, ask, answer := "ip4:icmp", 8, 0
	if to.Is6() {
		network, ask, answer = "ip6:ipv6-icmp", 128, 129
	}
	var conn net.PacketConn
	if err := h.do(func() (err error) { conn, err = net.ListenPacket(network, ""); return err }); err != nil {
		return failed(err)
	}
	defer conn.Close()
	enlarge(conn.(*net.IPConn))
	conn.SetDeadline(time.Now().Add(patience))
	sent := append(words(ask<<8, 0, int(lastID.Add(1)), 1), request(size, 0)...)
	if to.Is4() {
		binary.BigEndian.PutUint16(sent[2:], checksum(sent))
	}
	if _, err := conn.WriteTo(sent, &net.IPAddr{IP: to.AsSlice()}); err != nil {
		return failed(err)
	}
	for buf := make([]byte, 1<<17); ; {
		n, _, err := conn.ReadFrom(buf)
		if err != nil {
			return failed(err)
		}
		if n == len(sent) && int(buf[0]) == answer && bytes.Equal(buf[4:n], sent[4:]) {
			return outcome{}
		}
	}
}
