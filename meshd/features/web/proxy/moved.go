package proxy

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
)

// movedTime is how long idle connections stay open after their address has moved. Closing one may cross the client's next request. Busy
// clients send a request in that time, and are told with its response to reconnect.
const movedTime = 2 * time.Second

// handedOver reports whether the request has arrived at an address that another node holds now.
func (x *exchange) handedOver() bool {
	if len(x.view.state.Moved) == 0 {
		return false
	}
	local, ok := x.request.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && slices.Contains(x.view.state.Moved, clients.Address(local))
}

// closeMoved sends clients without a request to the new holders of their addresses.
func (p *Proxy) closeMoved() {
	before := p.moved
	p.moved = map[netip.Addr]time.Time{}
	for _, a := range p.view.Load().state.Moved {
		since, known := before[a]
		if !known {
			since = time.Now()
		}
		p.moved[a] = since
		p.quic.Leave(a)
		if time.Since(since) >= movedTime {
			match := func(c net.Conn) bool { return clients.Address(socketOf(c).LocalAddr()) == a }
			p.plain.CloseIdle(match)
			p.secure.CloseIdle(match)
		}
	}
}

// socketOf returns the connection below TLS and the PROXY protocol.
func socketOf(conn net.Conn) net.Conn {
	switch c := conn.(type) {
	case *proxyproto.Conn:
		return c.Raw()
	case interface{ NetConn() net.Conn }:
		return socketOf(c.NetConn())
	}
	return conn
}
