package dataplane

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/ipvs/ipvstest"
	"github.com/meshd/meshd/test/support/packets"
)

// patience is how long a client waits for a response. It is longer while a test has its nodes in guests.
var patience = 4 * time.Second

// greeting returns the first message of a server. It contains the server's name and the client's address as the server sees it.
func greeting(name string, client net.Addr) string { return name + " " + client.String() + "\n" }

// serve runs a TCP and a UDP server in a namespace until the test ends. They send a greeting, and then echo the client's data.
func (l *lab) serve(ns string, port int) {
	l.t.Helper()
	l.serveOn(ns, fmt.Sprintf(":%d", port))
}

func (l *lab) serveOn(ns, at string) {
	l.t.Helper()
	if g := guestOf(ns); g != nil {
		l.serveInGuest(g, ns, at)
		return
	}
	stop, err := startServers(ns, at)
	l.check(err)
	l.t.Cleanup(stop)
}

func startServers(ns, at string) (stop func(), err error) {
	var listener net.Listener
	var datagrams net.PacketConn
	err = in(ns, func() (err error) {
		if listener, err = net.Listen("tcp", at); err != nil {
			return err
		}
		datagrams, err = net.ListenPacket("udp", at)
		return err
	})
	if err != nil {
		return nil, err
	}
	go serveTCP(listener, ns)
	go serveUDP(datagrams, ns)
	return func() { _, _ = listener.Close(), datagrams.Close() }, nil
}

func serveTCP(listener net.Listener, name string) {
	for {
		c, err := listener.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			_, _ = io.WriteString(c, greeting(name, c.RemoteAddr()))
			_, _ = io.Copy(c, c)
		}()
	}
}

// A server responds to a datagram that begins with burstPrefix by burstLength copies, which it sends with one call.
const (
	burstPrefix = "burst"
	burstLength = 10
)

func serveUDP(c net.PacketConn, name string) {
	buf := make([]byte, 65536)
	for {
		n, from, err := c.ReadFrom(buf)
		if err != nil {
			return
		}
		response := append([]byte(greeting(name, from)), buf[:n]...)
		if bytes.HasPrefix(buf[:n], []byte(burstPrefix)) {
			_, _, _ = c.(*net.UDPConn).WriteMsgUDP(bytes.Repeat(response, burstLength), segmentsOf(len(response)), from.(*net.UDPAddr))
			continue
		}
		_, _ = c.WriteTo(response, from)
	}
}

// segmentsOf returns the control message UDP_SEGMENT; see udp(7).
func segmentsOf(size int) []byte {
	header := unix.Cmsghdr{Level: unix.SOL_UDP, Type: unix.UDP_SEGMENT}
	header.SetLen(unix.CmsgLen(2))
	message, _ := binary.Append(nil, binary.NativeEndian, header)
	return binary.NativeEndian.AppendUint16(message, uint16(size))
}

// session is a connection of a client.
type session struct {
	net.Conn
	server string         // name of the server
	seen   netip.AddrPort // the client's address as the server sees it
}

// dial connects to a server and reads the greeting. If from is empty, the connection is new to the balancer.
func dial(ns, network, from, to string) (*session, error) {
	d := packets.Dialer{Network: network, To: to}
	switch {
	case from != "":
		d.From = netip.MustParseAddrPort(from)
	case strings.HasPrefix(network, "udp"):
		d.From = freshPort()
	}
	c, err := connect(ns, d)
	if err != nil {
		return nil, err
	}
	s := &session{Conn: c}
	if err := s.greet(network); err != nil {
		s.Close()
		return nil, fmt.Errorf("%s %s: %w", network, to, err)
	}
	return s, nil
}

func freshPort() netip.AddrPort {
	return netip.AddrPortFrom(netip.Addr{}, uint16(ipvstest.FreshPort()))
}

func (s *session) greet(network string) error {
	if err := s.SetDeadline(time.Now().Add(patience)); err != nil {
		return err
	}
	if strings.HasPrefix(network, "udp") {
		_, err := s.exchange([]byte("hello"))
		return err
	}
	return s.heard(s)
}

func (s *session) heard(r io.Reader) error {
	var seen string
	if _, err := fmt.Fscanln(r, &s.server, &seen); err != nil {
		return fmt.Errorf("no greeting: %w", err)
	}
	var err error
	s.seen, err = netip.ParseAddrPort(seen)
	return err
}

// exchange sends a datagram and returns the answer without the greeting.
func (s *session) exchange(b []byte) ([]byte, error) {
	if _, err := s.Write(b); err != nil {
		return nil, err
	}
	buf := make([]byte, 65536)
	n, err := s.Read(buf)
	if err != nil {
		return nil, err
	}
	text, payload, _ := bytes.Cut(buf[:n], []byte("\n"))
	return payload, s.heard(bytes.NewReader(append(text, '\n')))
}

// echo sends size bytes, and checks that they come back.
func (s *session) echo(network string, size int) error {
	if err := s.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return err
	}
	return s.mirrors(network, bytes.Repeat([]byte("0123456789abcdef"), size/16+1)[:size])
}

// mirrors sends data, and checks that it comes back.
func (s *session) mirrors(network string, data []byte) error {
	if strings.HasPrefix(network, "udp") {
		back, err := s.exchange(data)
		if err == nil && !bytes.Equal(back, data) {
			err = fmt.Errorf("%d of %d bytes came back", len(back), len(data))
		}
		return err
	}
	sent := make(chan error, 1)
	go func() {
		_, err := s.Write(data)
		sent <- err
	}()
	back := make([]byte, len(data))
	_, err := io.ReadFull(s, back)
	if err := errors.Join(err, <-sent); err != nil {
		return err
	}
	if !bytes.Equal(data, back) {
		return errors.New("the echo differs")
	}
	return nil
}

// call opens a connection, exchanges size bytes and closes it.
func call(ns, network, to string, size int) (*session, error) {
	s, err := dial(ns, network, "", to)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if err := s.echo(network, size); err != nil {
		return nil, fmt.Errorf("%s %s, %d bytes: %w", network, to, size, err)
	}
	return s, nil
}

// vanish closes a TCP connection without a packet.
func (l *lab) vanish(c net.Conn) {
	raw, err := c.(*net.TCPConn).SyscallConn()
	l.check(err)
	l.check(raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) }))
	l.check(err)
	c.Close()
}

// stream echoes small pieces over one session until it is stopped.
type stream struct {
	rounds, failed atomic.Int64
	stop, done     chan struct{}
	err            error // why it failed; valid after end
}

func (l *lab) stream(ns, network, to string) *stream {
	l.t.Helper()
	s, err := dial(ns, network, "", to)
	l.check(err)
	st := &stream{stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(st.done)
		defer s.Close()
		for {
			select {
			case <-st.stop:
				return
			case <-time.After(l.pause):
			}
			if st.err = s.echo(network, 32); st.err != nil {
				st.failed.Add(1)
				return
			}
			st.rounds.Add(1)
		}
	}()
	return st
}

func (s *stream) end() {
	close(s.stop)
	<-s.done
}

func deadline() time.Time { return time.Now().Add(patience) }

// ping sends one echo request and waits for its reply.
func ping(ns, to string) error {
	if g := guestOf(ns); g != nil {
		return g.errand("ping", ns, to)
	}
	var c net.PacketConn
	err := in(ns, func() (err error) {
		c, err = net.ListenPacket("ip4:icmp", "0.0.0.0")
		return err
	})
	if err != nil {
		return err
	}
	defer c.Close()
	m := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: 7, Seq: 1, Data: []byte("odd")}}
	b, err := m.Marshal(nil)
	if err != nil {
		return err
	}
	if err := c.SetDeadline(deadline()); err != nil {
		return err
	}
	if _, err := c.WriteTo(b, &net.IPAddr{IP: net.ParseIP(to)}); err != nil {
		return err
	}
	b = make([]byte, 200)
	n, from, err := c.ReadFrom(b)
	if err == nil && (from.String() != to || b[0] != byte(ipv4.ICMPTypeEchoReply) || string(b[8:n]) != "odd") {
		err = fmt.Errorf("%x from %s", b[:n], from)
	}
	return err
}
