package tasknetwork

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshd/meshd/test/support/labtest"
)

// outcome is what both ends of a case have seen.
type outcome struct {
	// failure is empty if the case has worked.
	failure string
	// seen must be the same for all subjects.
	seen string
	// hidden is set if the server has seen another address or port than that of its client.
	hidden bool
}

const silent, refused = "no response", "refused"

func failed(err error) outcome {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), os.IsTimeout(err):
		return outcome{failure: silent}
	case errors.Is(err, syscall.ECONNREFUSED):
		return outcome{failure: refused}
	}
	return outcome{failure: err.Error()}
}

// request returns a message that asks for a response of some length, if it has room for that.
func request(size, response int) []byte {
	b := make([]byte, size+4)
	for i := range b {
		b[i] = byte(i * 7 >> 3)
	}
	binary.BigEndian.PutUint32(b, uint32(response))
	return b[:size]
}

// respond returns the response to a request: who has sent it, its checksum, and padding.
func respond(from netip.AddrPort, request []byte) []byte {
	b := fmt.Appendf(nil, "%s %d %x\n", netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), len(request), crc32.ChecksumIEEE(request))
	for len(request) >= 4 && len(b) < min(int(binary.BigEndian.Uint32(request)), 1<<20) {
		b = append(b, byte(len(b)))
	}
	return b
}

func judgeResponse(own net.Addr, request, response []byte) outcome {
	first, _, _ := strings.Cut(string(response), " ")
	from, err := netip.ParseAddrPort(first)
	if err != nil || string(response) != string(respond(from, request)) {
		return outcome{failure: fmt.Sprintf("a wrong response of %d bytes", len(response))}
	}
	return outcome{hidden: from.String() != own.String()}
}

// serveEcho responds over TCP and UDP. version is "4", "6", or empty for both.
func serveEcho(t testing.TB, h host, version string, at netip.AddrPort) {
	var streams net.Listener
	var datagrams *net.UDPConn
	labtest.Must(t, h.do(func() (err error) {
		if streams, err = net.Listen("tcp"+version, at.String()); err == nil {
			datagrams, err = net.ListenUDP("udp"+version, net.UDPAddrFromAddrPort(at))
		}
		return err
	}))
	t.Cleanup(func() { streams.Close(); datagrams.Close() })
	enlarge(datagrams)
	go func() {
		for buf := make([]byte, 1<<16); ; {
			n, from, err := datagrams.ReadFromUDPAddrPort(buf)
			if err != nil {
				return
			}
			datagrams.WriteToUDPAddrPort(respond(from, buf[:n]), from)
		}
	}()
	go func() {
		for conn, err := streams.Accept(); err == nil; conn, err = streams.Accept() {
			go func() {
				defer conn.Close()
				conn.SetDeadline(time.Now().Add(2 * time.Minute))
				if request, err := io.ReadAll(conn); err == nil {
					conn.Write(respond(conn.RemoteAddr().(*net.TCPAddr).AddrPort(), request))
				}
			}()
		}
	}()
}

// enlarge gives a server room for all that clients send at the same time.
func enlarge(conn syscall.Conn) {
	raw, _ := conn.SyscallConn()
	raw.Control(func(fd uintptr) { syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUFFORCE, 16<<20) })
}

// call is one exchange with a server of serveEcho.
type call struct {
	udp            bool
	size, response int
	// discovery is the socket's IP_MTU_DISCOVER.
	discovery int
	// unconnected sends a datagram without connecting the socket.
	unconnected bool
}

func (c call) String() string {
	if !c.udp {
		return fmt.Sprintf("TCP, %d and %d bytes", c.size, c.response)
	}
	return fmt.Sprintf("UDP, %d and %d bytes, IP_MTU_DISCOVER %d, unconnected %t", c.size, c.response, c.discovery, c.unconnected)
}

// lastClientPort counts the ports that newClientPort has returned.
var lastClientPort atomic.Uint32

// newClientPort returns each of Linux's ephemeral ports in turn. The kernel chooses them at random, and a firewall passes the datagrams
// from a port of an earlier scene as those of an established flow.
func newClientPort() uint16 {
	const first, count = 32768, 28000
	return uint16(first + lastClientPort.Add(1)%count)
}

// dial opens the socket. It has the port own if that is free.
func (c call) dial(h host, own uint16, to netip.AddrPort, patience time.Duration) (conn net.Conn, err error) {
	d, network := net.Dialer{Timeout: patience}, "tcp"
	if c.udp {
		d.LocalAddr, network = &net.UDPAddr{Port: int(own)}, "udp"
		d.Control = func(_, _ string, raw syscall.RawConn) error {
			return raw.Control(func(fd uintptr) {
				syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_MTU_DISCOVER, c.discovery)
				syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, syscall.IPV6_MTU_DISCOVER, c.discovery)
			})
		}
	}
	err = h.do(func() (err error) {
		if conn, err = d.Dial(network, to.String()); err != nil || !c.unconnected {
			return err
		}
		local := *conn.LocalAddr().(*net.UDPAddr) // so far, it has only shown the source address
		conn.Close()
		local.Port = int(own)
		listener := net.ListenConfig{Control: d.Control}
		socket, err := listener.ListenPacket(context.Background(), "udp", local.String())
		if err == nil {
			conn = unconnected{socket.(*net.UDPConn), to}
		}
		return err
	})
	if errors.Is(err, syscall.EADDRINUSE) && own != 0 {
		return c.dial(h, 0, to, patience)
	}
	return conn, err
}

// unconnected is a socket that checks by itself where datagrams come from.
type unconnected struct {
	*net.UDPConn
	peer netip.AddrPort
}

func (u unconnected) Write(b []byte) (int, error) { return u.WriteToUDPAddrPort(b, u.peer) }

func (u unconnected) Read(b []byte) (int, error) {
	n, from, err := u.ReadFromUDPAddrPort(b)
	if err == nil && from != u.peer {
		err = fmt.Errorf("a response from %s", from)
	}
	return n, err
}

func (c call) run(h host, own uint16, to netip.AddrPort, patience time.Duration) outcome {
	conn, err := c.dial(h, own, to, patience)
	if err != nil {
		return failed(err)
	}
	defer conn.Close()
	return c.exchange(conn, patience)
}

func (c call) exchange(conn net.Conn, patience time.Duration) outcome {
	conn.SetDeadline(time.Now().Add(patience))
	sent := request(c.size, c.response)
	if _, err := conn.Write(sent); err != nil {
		return failed(err)
	}
	return receive(conn, sent)
}

func receive(conn net.Conn, sent []byte) outcome {
	var response []byte
	var err error
	if stream, ok := conn.(*net.TCPConn); ok {
		stream.CloseWrite()
		response, err = io.ReadAll(conn)
	} else {
		var n int
		response = make([]byte, 1<<16)
		n, err = conn.Read(response)
		response = response[:n]
	}
	if err != nil {
		return failed(err)
	}
	return judgeResponse(conn.LocalAddr(), sent, response)
}
