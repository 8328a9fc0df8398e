package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pires/go-proxyproto"

	"github.com/meshd/meshd/meshd/features/web/proxy/clients"
	"github.com/meshd/meshd/meshd/routing/route"
)

// This file determines the client's address, and passes it over the PROXY protocol to tasks that are configured for it. Load
// balancers and proxies in front of the nodes report their client in a PROXY protocol header or in X-Forwarded-For. Only those in
// State.Proxies are trusted.

// trusts reports whether a is the address of a trusted proxy.
func (v *view) trusts(a netip.Addr) bool {
	return len(v.state.Proxies) > 0 && !v.state.Devices.Contains(a) &&
		slices.ContainsFunc(v.state.Proxies, func(p netip.Prefix) bool { return p.Contains(a) })
}

// proxyProtocolListener reads the PROXY protocol header that trusted proxies may send at the start of a connection.
type proxyProtocolListener struct {
	*net.TCPListener
	proxy *Proxy
}

// Accept implements net.Listener. It does not wait for the header, which is read on first use of the connection.
func (l proxyProtocolListener) Accept() (net.Conn, error) {
	conn, err := l.TCPListener.Accept()
	if err != nil {
		return nil, err
	}
	if v := l.proxy.view.Load(); len(v.state.Proxies) == 0 || !v.trusts(clients.Address(conn.RemoteAddr())) {
		return conn, nil
	}
	return proxyproto.NewConn(conn, proxyproto.WithPolicy(proxyproto.USE), proxyproto.SetReadHeaderTimeout(headerTime),
		proxyproto.ValidateHeader(l.refuseDevices)), nil
}

// refuseDevices keeps a proxy out of private sites.
func (l proxyProtocolListener) refuseDevices(h *proxyproto.Header) error {
	if h.SourceAddr != nil && l.proxy.view.Load().state.Devices.Contains(clients.ParsePort(h.SourceAddr.String()).Addr()) {
		return proxyproto.ErrInvalidAddress
	}
	return nil
}

// findOrigin sets the client's address, and whether it uses HTTPS.
func (x *exchange) findOrigin() {
	r := x.request
	x.secure = r.TLS != nil
	if x.client = clients.ParsePort(r.RemoteAddr).Addr(); !x.view.trusts(x.client) {
		return
	}
	x.proxied = true
	if proto := firstValue(r.Header, "X-Forwarded-Proto"); proto != "" {
		x.secure = strings.EqualFold(proto, "https") || strings.EqualFold(proto, "wss")
	}
	if port := firstValue(r.Header, "X-Forwarded-Port"); isPort(port) {
		x.port = port
	}
	// Each proxy appends the address of its peer. The last untrusted address is the client, which may have forged those before it.
	chain := strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")
	for _, text := range slices.Backward(chain) {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		if x.client = parseForwarded(text); x.client.IsUnspecified() || !x.view.trusts(x.client) {
			return
		}
	}
}

// firstValue returns the first element of a header that is a list. It comes from the proxy next to the client.
func firstValue(h http.Header, name string) string {
	first, _, _ := strings.Cut(h.Get(name), ",")
	return strings.TrimSpace(first)
}

// parseForwarded parses an element of X-Forwarded-For, which may have a port. It returns 0.0.0.0 for anything else, such as
// "unknown", because an unknown client must not get the rights of its proxy.
func parseForwarded(text string) netip.Addr {
	if a, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return a.Unmap().WithZone("")
	}
	if a := clients.ParsePort(text); a.IsValid() {
		return a.Addr()
	}
	return netip.IPv4Unspecified()
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

// publicPort returns the port that the client called. Behind NAT or a load balancer, that is not the port of the listener.
func (x *exchange) publicPort() string {
	host := x.request.Host
	switch i := strings.LastIndexByte(host, ':'); {
	case x.port != "":
		return x.port
	case i >= 0 && isPort(host[i+1:]):
		return host[i+1:]
	case x.secure:
		return "443"
	default:
		return "80"
	}
}

// originKey is the context key for the PROXY protocol header to send on a new connection to a task.
type originKey struct{}

// withOrigin adds the client's address to the context of a request to a task.
func (x *exchange) withOrigin(ctx context.Context) context.Context {
	from := netip.AddrPortFrom(x.client, clients.ParsePort(x.request.RemoteAddr).Port())
	to := clients.ParsePort(fmt.Sprint(ctx.Value(http.LocalAddrContextKey)))
	return context.WithValue(ctx, originKey{}, proxyproto.HeaderProxyFromAddrs(2, net.TCPAddrFromAddrPort(from), net.TCPAddrFromAddrPort(to)))
}

// sendProxyHeader sends the PROXY protocol header on a new connection to a task. If there is no client, as for health checks, the header
// carries no addresses.
func sendProxyHeader(ctx context.Context, conn net.Conn) error {
	header, ok := ctx.Value(originKey{}).(*proxyproto.Header)
	if !ok {
		header = proxyproto.HeaderProxyFromAddrs(2, nil, nil)
	}
	_, err := header.WriteTo(conn)
	return err
}

// origin returns the forwarding headers, which describe the client and its original request.
func (x *exchange) origin() []route.Header {
	if x.call != nil {
		return x.callOrigin()
	}
	proto, client, host := "http", x.client.String(), x.request.Host
	if x.secure {
		proto = "https"
	}
	all := append(make([]route.Header, 0, 7),
		route.Header{Name: "X-Forwarded-For", Value: client},
		route.Header{Name: "X-Real-Ip", Value: client},
		route.Header{Name: "X-Forwarded-Proto", Value: proto},
		route.Header{Name: "X-Forwarded-Host", Value: host},
		route.Header{Name: "X-Forwarded-Port", Value: x.publicPort()},
	)
	if x.target.Strip {
		all = append(all, route.Header{Name: "X-Forwarded-Prefix", Value: x.target.Path})
	}
	if x.client.Is6() {
		client = `"[` + client + `]"`
	}
	return append(all, route.Header{Name: "Forwarded", Value: "for=" + client + `;host="` + host + `";proto=` + proto})
}

// replaces reports whether the task must not get a header as the client sent it.
func (x *exchange) replaces(name string) bool {
	if x.call != nil {
		return name == "X-Forwarded-For"
	}
	return isForwardingHeader(name)
}

// isForwardingHeader reports whether name is a forwarding header, which clients must not be able to set. It treats _ and . as -, because
// CGI and PHP do not distinguish them.
func isForwardingHeader(name string) bool {
	if strings.IndexByte(name, '_') >= 0 || strings.IndexByte(name, '.') >= 0 {
		name = http.CanonicalHeaderKey(strings.ReplaceAll(strings.ReplaceAll(name, "_", "-"), ".", "-"))
	}
	switch name {
	case "Forwarded", "X-Real-Ip", "X-Client-Ip", "True-Client-Ip", "X-Original-Url", "X-Rewrite-Url":
		return true
	}
	return strings.HasPrefix(name, "X-Forwarded-")
}
