package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/udpgso"
	"github.com/meshd/meshd/meshd/features/web/proxy/stall"
	"github.com/meshd/meshd/meshd/routing"
)

// binding is an address to listen on.
type binding struct {
	Address string
	TLS     bool
}

// listener holds the sockets of a binding. If the address is in use, only err is set, and maintain retries.
type listener struct {
	tcp    *net.TCPListener
	udp    net.PacketConn // for HTTP/3, or nil
	quic   io.Closer      // accepts connections on udp
	err    error          // of tcp
	udpErr error
}

// quicEnd is the grace period for HTTP/3 requests after a handover. The new process needs their UDP port.
const quicEnd = 5 * time.Second

// portOf returns the port of the first address, or zero.
func portOf(addresses []string) int {
	if len(addresses) == 0 {
		return 0
	}
	_, port, _ := net.SplitHostPort(addresses[0])
	n, _ := strconv.Atoi(port)
	return n
}

// listen opens and closes listeners to match s. The caller must hold p.mu.
func (p *Proxy) listen(s routing.State) {
	want := map[binding]bool{}
	if len(s.Services) > 0 {
		for _, a := range s.HTTP {
			want[binding{a, false}] = true
		}
		for _, a := range s.HTTPS {
			want[binding{a, true}] = true
		}
	}
	for b, l := range p.listeners {
		if !want[b] {
			l.close()
			delete(p.listeners, b)
		}
	}
	for b := range want {
		if p.listeners[b] == nil {
			p.listeners[b] = &listener{}
		}
		p.open(b, p.listeners[b])
	}
	p.checkPorts()
}

// takenPorts returns routing.Vitals.Taken.
func (p *Proxy) takenPorts(v *view) map[uint16]string {
	secure := slices.ContainsFunc(slices.Collect(maps.Values(v.targets)), func(t *target) bool { return !t.Plain })
	p.mu.Lock()
	defer p.mu.Unlock()
	taken := map[uint16]string{}
	for b, l := range p.listeners {
		port := uint16(portOf([]string{b.Address}))
		if service := v.state.Published[port]; (service != "" || errors.Is(l.err, unix.EADDRINUSE)) && (secure || !b.TLS) {
			taken[port] = service
		}
	}
	return taken
}

// open opens the sockets of l that are not open yet.
func (p *Proxy) open(b binding, l *listener) {
	if l.tcp == nil {
		cfg := net.ListenConfig{Control: setUserTimeout}
		opened, err := cfg.Listen(context.Background(), "tcp", b.Address)
		if err != nil {
			if l.err == nil {
				p.cfg.Logger.Error("cannot serve HTTP on this address; another program may use it", "address", b.Address, "error", err)
			}
			l.err = err
			return
		}
		l.tcp, l.err = opened.(*net.TCPListener), nil
		p.serve(b, l.tcp)
	}
	if b.TLS && l.udp == nil {
		first := l.udpErr == nil
		if l.udpErr = p.openQUIC(l); l.udpErr != nil && first { // expected after a handover, see quicEnd
			p.cfg.Logger.Info("HTTP/3 is waiting for its UDP port", "address", b.Address, "error", l.udpErr)
		}
	}
}

// openQUIC serves HTTP/3 on the port of l.
func (p *Proxy) openQUIC(l *listener) error {
	udp, err := net.ListenPacket("udp", l.tcp.Addr().String())
	if err != nil {
		return err
	}
	if udpgso.Broken() {
		_ = os.Setenv("QUIC_GO_DISABLE_GSO", "true") // quic-go has no other switch, and reads this one for each socket
	}
	transport := quic.Transport{Conn: udp, ConnContext: p.clients.TrackQUIC, VerifySourceAddress: p.clients.VerifyAddress}
	from, err := transport.Listen(p.quic.TLSConfig, p.quic.QUICConfig)
	if err != nil {
		udp.Close()
		return err
	}
	l.udp, l.quic = udp, from
	go func() { _ = p.quic.ServeListener(from) }()
	return nil
}

// serve accepts connections until l is closed.
func (p *Proxy) serve(b binding, l *net.TCPListener) {
	if b.TLS {
		go p.secure.ServeTLS(proxyProtocolListener{l, p})
	} else {
		go p.plain.Serve(proxyProtocolListener{l, p})
	}
}

// refuse stops accepting connections. Existing connections stay open.
func (l *listener) refuse() {
	if l.tcp != nil {
		l.tcp.Close()
	}
	if l.quic != nil {
		l.quic.Close()
	}
}

func (l *listener) close() {
	l.refuse()
	if l.udp != nil {
		l.udp.Close()
	}
}

// setUserTimeout sets TCP_USER_TIMEOUT, so that the kernel closes connections whose client stops reading. Accepted connections inherit
// the option.
func setUserTimeout(_, _ string, c syscall.RawConn) error {
	var err error
	cerr := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(stall.Time/time.Millisecond))
	})
	return cmp.Or(cerr, err)
}
