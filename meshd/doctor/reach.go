package doctor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/overlay/wellknown"
)

// Reach returns the first of several machines that answers, or the reason why none does. A refusal does not count, since a
// firewall on the path can refuse in the name of another machine.
func Reach(ctx context.Context, machines []netip.Addr) (netip.Addr, error) {
	return reachAny(ctx, machines, wellknown.DNSPort)
}

func reachAny(ctx context.Context, machines []netip.Addr, port uint16) (netip.Addr, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		from netip.Addr
		err  error
	}
	probes := []func(context.Context, netip.AddrPort) error{ping, query, connect}
	answers := make(chan answer, len(machines)*len(probes))
	for _, m := range machines {
		for _, probe := range probes {
			go func() { answers <- answer{m, probe(ctx, netip.AddrPortFrom(m, port))} }()
		}
	}
	why := errSilent
	for range cap(answers) {
		a := <-answers
		if a.err == nil {
			return a.from, nil
		}
		if errors.Is(a.err, unix.EHOSTUNREACH) || errors.Is(a.err, unix.ENETUNREACH) {
			why = ErrNoWay
		}
	}
	return netip.Addr{}, why
}

var (
	errSilent = errors.New("no response")
	// ErrNoWay means that there is no route to any of several machines.
	ErrNoWay = errors.New("no route to host")
)

// retry repeats an attempt until ctx ends, since packets may be lost.
func retry(ctx context.Context, once func(deadline time.Time) error) error {
	const patience = time.Second
	for {
		err := once(time.Now().Add(patience))
		if err == nil || errors.Is(err, unix.ECONNREFUSED) || !tick.Sleep(ctx, tryPause) {
			return err
		}
	}
}

// query asks a name server for the name servers of the root zone, which each of them knows.
func query(ctx context.Context, to netip.AddrPort) error {
	message := []byte{'m', 'd', 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1} // RFC 1035, section 4.1: recursion desired, one question: . NS IN
	return retry(ctx, func(deadline time.Time) error {
		conn, err := (&net.Dialer{}).DialContext(ctx, "udp", to.String())
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(deadline); err != nil {
			return err
		}
		if _, err := conn.Write(message); err != nil {
			return err
		}
		_, err = conn.Read(make([]byte, 1))
		return err
	})
}

func connect(ctx context.Context, to netip.AddrPort) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", to.String())
	if err != nil {
		return err
	}
	return conn.Close()
}

// ping sends echo requests (RFC 792, RFC 4443). It uses the kernel's ping sockets, which containers may open, or else raw
// sockets, which need root.
func ping(ctx context.Context, to netip.AddrPort) error {
	addr, protocol, raw, any := to.Addr(), 1, "ip4:icmp", "0.0.0.0"
	var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	datagram := "udp4"
	if addr.Is6() {
		protocol, raw, any, datagram, request, reply = 58, "ip6:ipv6-icmp", "::", "udp6", ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	var peer net.Addr = &net.UDPAddr{IP: addr.AsSlice(), Zone: addr.Zone()}
	conn, err := icmp.ListenPacket(datagram, any)
	if err != nil {
		peer = &net.IPAddr{IP: addr.AsSlice(), Zone: addr.Zone()}
		if conn, err = icmp.ListenPacket(raw, any); err != nil {
			return fmt.Errorf("ping %s: %w", addr, err)
		}
	}
	defer conn.Close()
	data := []byte(OutsideName()) // identifies the reply, since the kernel changes the other fields
	message, err := (&icmp.Message{Type: request, Body: &icmp.Echo{Seq: 1, Data: data}}).Marshal(nil)
	if err != nil {
		return err
	}
	return retry(ctx, func(deadline time.Time) error {
		if err := conn.SetDeadline(deadline); err != nil {
			return err
		}
		if _, err := conn.WriteTo(message, peer); err != nil {
			return err
		}
		buf := make([]byte, 1500)
		for {
			n, _, err := conn.ReadFrom(buf)
			if err != nil {
				return fmt.Errorf("ping %s: %w", addr, err)
			}
			got, err := icmp.ParseMessage(protocol, buf[:n])
			if err != nil || got.Type != reply {
				continue
			}
			if echo, ok := got.Body.(*icmp.Echo); ok && bytes.Equal(echo.Data, data) {
				return nil
			}
		}
	})
}
