package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/caddyserver/certmagic"
	"github.com/quic-go/quic-go"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

func proxyInProcess(t *testing.T) *Proxy {
	t.Helper()
	p, err := newProxy(Config{Storage: &certmagic.FileStorage{Path: t.TempDir()}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.end() })
	return p
}

// A connection counts as long as it is open, whatever its protocol.
func TestWebSocketsCount(t *testing.T) {
	p := proxyInProcess(t)
	chat := task(t, "chat", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(io.Discard, conn)
	})
	at := freeAddress(t)
	p.set(t.Context(), routing.State{HTTP: []string{at}, ACME: routing.ACME{Directory: routing.Off},
		Services: []routing.Service{service("chat", "host=chat.example tls=off", chat)}})
	conn, err := net.Dial("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: chat.example\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	if res, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || res.StatusCode != http.StatusSwitchingProtocols {
		t.Fatal(res, err)
	}
	if n := p.clients.Connections(); n != 1 {
		t.Errorf("%d connections count, want 1", n)
	}
	conn.Close()
	eventually.True(t, "no connection counts", func() bool { return p.clients.Connections() == 0 })
}

// deaf is a socket that drops everything it receives, as if its source address were spoofed. It counts QUIC Retry packets.
type deaf struct {
	net.PacketConn
	retries atomic.Int64
}

// ReadFrom implements net.PacketConn.
func (d *deaf) ReadFrom(into []byte) (int, net.Addr, error) {
	for {
		n, _, err := d.PacketConn.ReadFrom(into)
		if err != nil {
			return 0, nil, err
		}
		const kind, retry = 0xf0, 0xf0 // RFC 9000, 17.2.5
		if n > 0 && into[0]&kind == retry {
			d.retries.Add(1)
		}
	}
}

// Connections that never complete their handshake use little memory, even if each has a different source address.
func TestForgedHandshakes(t *testing.T) {
	p, at := proxyInProcess(t), freeAddress(t)
	cert, _ := certificatestest.Certificate(t, "shop.example")
	p.set(t.Context(), routing.State{
		HTTPS: []string{at}, ACME: routing.ACME{Directory: routing.Off}, Secrets: map[string][]byte{"cert": cert},
		Services: []routing.Service{service("shop", "host=shop.example certificate=cert")},
	})
	// Only the last handshakes are real: on a busy machine, the first of hundreds would time out before the last begins.
	for i := range clients.MaxHandshakes - 1 {
		if _, err := p.clients.TrackQUIC(t.Context(), &quic.ClientInfo{RemoteAddr: &net.UDPAddr{IP: net.IPv4(192, 0, 2, byte(i))}}); err != nil {
			t.Fatal(err)
		}
	}
	if p.clients.VerifyAddress(nil) {
		t.Fatal("clients have to prove their address below the limit")
	}
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	from := &deaf{PacketConn: socket}
	transport := &quic.Transport{Conn: from}
	defer transport.Close()
	to, err := net.ResolveUDPAddr("udp", at)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	config := &tls.Config{ServerName: "shop.example", NextProtos: []string{"h3"}}
	for range 3 {
		all.Go(func() {
			for ctx.Err() == nil { // a busy proxy drops packets
				_, _ = transport.Dial(ctx, to, config, nil) // times out
			}
		})
	}
	eventually.True(t, "new clients have to prove their address", func() bool { return from.retries.Load() > 0 })
}
