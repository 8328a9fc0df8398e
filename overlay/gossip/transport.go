package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/overlay/link"
	"github.com/meshd/meshd/overlay/wellknown"
)

const (
	// maxPacket is the largest UDP payload.
	maxPacket = 1<<16 - 1
	// receiveBuffer is the requested size of the UDP receive buffer, the same as in memberlist's own transport.
	receiveBuffer = 2 << 20
	// sendBuffer is the size of the UDP send buffer. Packets to dead neighbours stay in it for seconds, and must not hold up the others.
	sendBuffer = 4 << 20
	// acceptPause is the wait after a connection could not be accepted, for example
	// because the process has no free file descriptors.
	acceptPause = 50 * time.Millisecond
)

// transport carries memberlist's packets and streams. Unlike memberlist's own transport, it limits the resources that
// unauthenticated senders can use, and delivers only messages that memberlist can process safely.
type transport struct {
	advertise netip.AddrPort
	// outside are the sockets at the advertised address, and inside those at the address inside WireGuard. They may be the same.
	outside, inside sockets
	checker         *checker
	gate            *gate
	// direct gets each decrypted packet with its source, and reports whether it has handled it.
	direct func([]byte, netip.Addr) bool

	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	// refuseStreams closes the TCP port permanently. The UDP port stays open.
	refuseStreams func()
	// onUpdatesSent is called after sending a packet with membership updates, since more may be queued.
	onUpdatesSent func()
	close         func() error
	wg            sync.WaitGroup
}

// sockets are those of one address.
type sockets struct {
	tcp *net.TCPListener
	udp *net.UDPConn
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// newTransport listens on bind, TCP and UDP, until Shutdown.
func newTransport(bind net.IP, advertise netip.AddrPort, ring *memberlist.Keyring, g *gate, direct func([]byte, netip.Addr) bool) (*transport, error) {
	s, err := listen(net.ListenConfig{}, bind, advertise.Port())
	if err != nil {
		return nil, err
	}
	t := &transport{
		advertise: advertise, outside: s, inside: s, checker: &checker{ring: ring}, gate: g, direct: direct,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{}),
		onUpdatesSent: func() {},
	}
	t.refuseStreams = sync.OnceFunc(func() { // closing twice is harmless
		t.outside.tcp.Close()
		t.inside.tcp.Close()
	})
	t.close = sync.OnceValue(func() error {
		close(t.done)
		t.refuseStreams()
		err := t.outside.udp.Close()
		t.inside.udp.Close()
		t.wg.Wait()
		return err
	})
	t.serve(s)
	return t, nil
}

// serveInside also listens at this node's address inside WireGuard, which need not exist yet. It must precede all other calls.
func (t *transport) serveInside(addr netip.Addr) error {
	if t.outside.tcp.Addr().(*net.TCPAddr).IP.IsUnspecified() {
		return nil
	}
	freeBind := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1) }) // else bind fails
	}}
	s, err := listen(freeBind, addr.AsSlice(), t.advertise.Port())
	if err == nil {
		t.inside = s
		t.serve(s)
	}
	return err
}

func (t *transport) serve(s sockets) {
	for size := receiveBuffer; size > 0 && s.udp.SetReadBuffer(size) != nil; {
		size /= 2
	}
	growSendBuffer(s.udp)
	t.wg.Go(func() { t.accept(s.tcp) })
	t.wg.Go(func() { t.receive(s.udp) })
}

func listen(c net.ListenConfig, bind net.IP, port uint16) (sockets, error) {
	at := (&net.TCPAddr{IP: bind, Port: int(port)}).String()
	tcp, err := c.Listen(context.Background(), "tcp", at)
	if err != nil {
		return sockets{}, err
	}
	udp, err := c.ListenPacket(context.Background(), "udp", at)
	if err != nil {
		return sockets{}, errors.Join(err, tcp.Close())
	}
	s := sockets{tcp.(*net.TCPListener), udp.(*net.UDPConn)}
	deferAccept(s.tcp)
	return s, nil
}

// deferAccept sets TCP_DEFER_ACCEPT, so that probes do not wake the daemon. The kernel then delivers a connection only when data
// arrives, or after a second. Members send their message immediately.
func deferAccept(l *net.TCPListener) {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 1) })
	}
}

// growSendBuffer sets sendBuffer regardless of net.core.wmem_max, if the process may.
func growSendBuffer(udp *net.UDPConn) {
	if raw, err := udp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, sendBuffer) })
	}
}

// TryPort returns an error if the gossip ports for the advertised address addr cannot be opened now.
func TryPort(addr netip.AddrPort) error {
	s, err := listen(net.ListenConfig{}, bindIP(addr.Addr()), addr.Port())
	if err != nil {
		return err
	}
	return errors.Join(s.tcp.Close(), s.udp.Close())
}

// accept passes on the streams that the gate admits, and closes the others.
func (t *transport) accept(tcp *net.TCPListener) {
	for {
		conn, err := tcp.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			select {
			case <-t.done:
				return
			case <-time.After(acceptPause):
				continue
			}
		}
		from := conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
		leave, ok := t.gate.enter(from)
		if !ok {
			conn.Close()
			continue
		}
		select {
		case t.streams <- &stream{Conn: conn, read: t.message, leave: leave}:
		case <-t.done:
			conn.Close()
			leave()
			return
		}
	}
}

// receive delivers the packets that pass the checker. It copies only those, so dropped packets are not buffered.
func (t *transport) receive(udp *net.UDPConn) {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := udp.ReadFromUDP(buf)
		now := time.Now()
		if err != nil {
			select {
			case <-t.done:
				return
			default:
				continue // concerns one packet only, such as an ICMP error
			}
		}
		if plain, err := t.checker.packet(buf[:n]); err != nil || t.direct(plain, from.AddrPort().Addr()) {
			continue
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: slices.Clone(buf[:n]), From: from, Timestamp: now}:
		case <-t.done:
			return
		}
	}
}

// message reads and checks the single message that a peer sends on a stream.
func (t *transport) message(conn net.Conn) ([]byte, error) {
	return t.checker.stream(conn, t.gate.maxMessage())
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertise.Addr().AsSlice(), int(t.advertise.Port()), nil
}

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return time.Time{}, err
	}
	from := t.outside
	if wellknown.IsInside(to.AddrPort().Addr()) {
		from = t.inside
	}
	_, err = from.udp.WriteTo(b, to)
	if t.checker.hasUpdates(b) {
		t.onUpdatesSent()
	}
	return time.Now(), err
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, t.addrOf(a))
}

// addrOf returns where a node is called. Memberlist knows only what it advertises.
func (t *transport) addrOf(a memberlist.Address) string {
	if m, _ := t.gate.member(a.Name); wellknown.IsInside(m.Addr.Addr()) {
		return m.Addr.String()
	}
	return a.Addr
}

// DialTimeout implements memberlist.Transport. The response is checked like a message on an incoming stream.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	conn, err := dialer(t.advertise.Addr()).dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return &stream{Conn: conn, read: t.message, leave: func() {}}, nil
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(t.addrOf(a), timeout)
}

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown implements memberlist.Transport.
func (t *transport) Shutdown() error { return t.close() }

// bindIP returns the address to listen on: the advertised one if this machine has it, or else, as behind NAT, all.
func bindIP(advertise netip.Addr) net.IP {
	if link.SourceFor(advertise).IsValid() {
		return advertise.AsSlice()
	}
	return net.IPv4zero // Go listens on IPv6, too
}
