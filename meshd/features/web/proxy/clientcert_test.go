package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/features/web/proxy/login"
	"github.com/meshd/meshd/meshd/routing"
)

// visitor returns a function that checks responses over one connection with a version of HTTP.
func visitor(t *testing.T, major int, address string, c *tls.Config) func(host, want string) {
	tcp := &http.Transport{TLSClientConfig: c.Clone(), ForceAttemptHTTP2: major == 2}
	udp := &http3.Transport{TLSClientConfig: c.Clone()}
	t.Cleanup(func() { tcp.CloseIdleConnections(); udp.Close() })
	client := &http.Client{Transport: tcp, Timeout: deadline}
	if major == 3 {
		client.Transport = udp
	}
	return func(host, want string) {
		t.Helper()
		req, _ := http.NewRequest(http.MethodGet, "https://"+address, nil)
		req.Host = host
		if got := answerTo(client, req); !strings.Contains(got, want) {
			t.Errorf("HTTP/%d to %s at %s, host %s: want %q in %s", major, c.ServerName, address, host, want, got)
		}
	}
}

func TestClientCertificates(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	cert, roots := certificatestest.Certificate(t, "a.example", "b.example", "open.example")
	ann, _ := certificatestest.Certificate(t, "ann")
	bob, _ := certificatestest.Certificate(t, "bob")
	pair, _ := tls.X509KeyPair(ann, ann)
	trust := func(secret string) {
		n.put(routing.State{Secrets: map[string][]byte{"cert": cert, "ann": ann, "bob": bob}, Services: []routing.Service{
			service("s", "host=open.example certificate=cert tls=optional b.host=b.example b.client-ca=bob a.host=a.example a.client-ca="+secret, app),
		}})
	}
	for major := 1; major <= 3; major++ {
		sessions := tls.NewLRUClientSessionCache(0)
		connect := func(name string, own ...tls.Certificate) func(host, want string) {
			return visitor(t, major, n.https, &tls.Config{RootCAs: roots, ServerName: name, Certificates: own, ClientSessionCache: sessions})
		}
		trust("")
		early := connect("a.example")
		early("a.example", "=200") // leaves a session without a certificate
		trust("ann")
		early("a.example", "=403")
		known := connect("a.example", pair)
		known("a.example", "X-Forwarded-Tls-Client-Cert: MI")
		known("b.example", "=421")
		connect("a.example")("a.example", "=403")
		connect("b.example", pair)("b.example", "=403")
		connect("open.example", pair)("a.example", "=421")
		trust("bob")
		known("a.example", "=403")
		connect("a.example", pair)("a.example", "=403")
		trust("missing")
		connect("a.example", pair)("a.example", "=503")
	}
	n.expect("b.example/", "=403")
	n.expect("open.example/", "=200|!forged", "X-Forwarded-Tls-Client-Cert: forged")

	ca, _ := login.ParseClientCA("ann", ann, nil)
	if sent := []*x509.Certificate{pair.Leaf}; !ca.Admits(sent, time.Now()) || ca.Admits(sent, pair.Leaf.NotAfter.Add(time.Second)) {
		t.Error("want a certificate to be admitted until it expires")
	}
}

// One listener has all addresses of the node.
func TestPublishedRoutes(t *testing.T) {
	n, app := newNode(t), task(t, "app", mirror)
	_, port, _ := net.SplitHostPort(n.https)
	n.https = ":" + port
	cert, _ := certificatestest.Certificate(t, "a.example", "b.example")
	s := service("s", "host=a.example certificate=cert publish=wg0 b.host=b.example b.publish=absent0", app)
	s.Addresses = map[string][]netip.Addr{"wg0": {netip.MustParseAddr("127.0.0.2")}}
	n.put(routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{s, service("default", "host=*", app)}})
	for major := 1; major <= 3; major++ {
		for address, want := range map[string]string{"127.0.0.1": "=404", "127.0.0.2": "=200"} {
			get := visitor(t, major, address+n.https, &tls.Config{InsecureSkipVerify: true})
			get("a.example", want)
			get("b.example", "=404")
			get("other.example", "=200")
		}
	}
	n.expect("a.example/", "=404")
}
