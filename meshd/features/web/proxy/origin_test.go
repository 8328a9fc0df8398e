package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// raw sends text on a new connection, and returns the status and body of the response.
func (n *node) raw(text string) (int, string) {
	n.t.Helper()
	conn, err := net.Dial("tcp", n.http)
	if err != nil {
		n.t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(deadline))
	_, _ = io.WriteString(conn, text)
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		n.t.Fatalf("%q: %v", text, err)
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	return res.StatusCode, string(body)
}

// Only trusted proxies may report a client's address and scheme.
func TestProxiesInFront(t *testing.T) {
	n := newNode(t)
	cert, _ := certificatestest.Certificate(t, "shop.example")
	client := task(t, "task", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("X-Forwarded-For"), " ", r.Header.Get("X-Forwarded-Proto"))
	})
	state := routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{
		service("plain", "host=plain.example tls=off", client), service("shop", "host=shop.example certificate=cert", client),
	}}
	const plain, secure = "GET / HTTP/1.1\r\nHost: plain.example\r\n", "GET / HTTP/1.1\r\nHost: shop.example\r\nX-Forwarded-Proto: https\r\n\r\n"
	const header = "PROXY TCP4 192.0.2.7 203.0.113.1 1234 80\r\n"
	n.put(state)
	if status, _ := n.raw(header + plain + "\r\n"); status != http.StatusBadRequest {
		t.Error("anybody can say who he is:", status)
	}
	if status, _ := n.raw(secure); status != http.StatusPermanentRedirect {
		t.Error("anybody can say that he uses HTTPS:", status)
	}

	state.Proxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	n.put(state)
	silent, err := net.Dial("tcp", n.http) // must not block other connections while its header is pending
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for request, want := range map[string]string{
		header + plain + "\r\n":                                    "192.0.2.7 http",
		header + plain + "X-Forwarded-For: 192.0.2.9\r\n\r\n":      "192.0.2.7 http",
		plain + "\r\n":                                             "127.0.0.1 http",
		plain + "X-Forwarded-For: 1.1.1.1, 192.0.2.8\r\n\r\n":      "192.0.2.8 http",
		plain + "X-Forwarded-For: 192.0.2.8,127.0.0.2\r\n\r\n":     "192.0.2.8 http",
		plain + "X-Forwarded-For: 192.0.2.8, unknown\r\n\r\n":      "0.0.0.0 http",
		strings.Replace(secure, "\r\n\r\n", "\r\nX: 1\r\n\r\n", 1): "127.0.0.1 https",
	} {
		if status, body := n.raw(request); status != http.StatusOK || body != want {
			t.Errorf("%q: %d %s, want %s", request, status, body, want)
		}
	}

	state.Devices, state.Services[0].Devices = netip.MustParsePrefix("192.0.2.0/24"), []netip.Addr{netip.MustParseAddr("192.0.2.7")}
	n.put(state)
	for from, served := range map[string]bool{
		"TCP4 198.51.100.7 203.0.113.1": true, "TCP4 192.0.2.7 203.0.113.1": false, "TCP6 ::ffff:192.0.2.7 2001:db8::1": false,
	} {
		conn, err := net.Dial("tcp", n.http)
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetDeadline(time.Now().Add(deadline))
		fmt.Fprintf(conn, "PROXY %s 1234 80\r\n%s\r\n", from, plain)
		got, err := bufio.NewReader(conn).ReadString('\n')
		if conn.Close(); strings.Contains(got, "200") != served {
			t.Errorf("%s, with a device at 192.0.2.7: got %q, %v, want served = %t", from, got, err, served)
		}
	}
}

// Tasks with protocol=proxy also get the client's address over the PROXY protocol.
func TestProxyProtocolForTasks(t *testing.T) {
	n := newNode(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.RemoteAddr) })}
	go s.Serve(&proxyproto.Listener{Listener: l}) // it refuses connections without the header
	defer s.Close()
	n.put(routing.State{Proxies: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}, Services: []routing.Service{
		service("shop", "host=shop.example tls=off protocol=proxy health=/", routing.Task{
			ID: "task", Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(l.Addr().String())},
		}),
	}})
	eventually.True(t, "the task passes its health check", func() bool { return n.status().Routes[0].Tasks[0].Healthy })
	for _, from := range []string{"192.0.2.7:1", "192.0.2.8:2"} {
		a := netip.MustParseAddrPort(from)
		if _, body := n.raw(fmt.Sprintf("PROXY TCP4 %s 203.0.113.1 %d 80\r\nGET / HTTP/1.1\r\nHost: shop.example\r\n\r\n", a.Addr(), a.Port())); body != from {
			t.Errorf("the task sees %s, want %s", body, from)
		}
	}
}

// No element of X-Forwarded-For yields an address that allow lists cannot match, and a port makes no difference.
func FuzzForwardedFor(f *testing.F) {
	for _, text := range []string{"192.0.2.7", "192.0.2.7:1", "[::ffff:192.0.2.7]:1", "[fe80::1%eth0]", "unknown", "[", ":"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a := parseForwarded(text)
		if !a.IsValid() || a.Is4In6() || a.Zone() != "" || parseForwarded(netip.AddrPortFrom(a, 1).String()) != a {
			t.Errorf("%q: %v", text, a)
		}
	})
}
