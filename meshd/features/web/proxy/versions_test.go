package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// versionClient is a client that speaks one major version of HTTP.
type versionClient struct {
	*http.Client
	t     *testing.T
	major int
}

// eachVersion runs a subtest for HTTP/1, HTTP/2 and HTTP/3.
func (n *node) eachVersion(roots *x509.CertPool, test func(*testing.T, versionClient)) {
	for major := 1; major <= 3; major++ {
		n.t.Run(fmt.Sprint("HTTP", major), func(t *testing.T) {
			c, trust := n.client(), &tls.Config{RootCAs: roots}
			tcp := c.Transport.(*http.Transport)
			defer tcp.CloseIdleConnections()
			tcp.TLSClientConfig, tcp.Protocols = trust, onlyVersion(major)
			if major == 3 {
				h3 := &http3.Transport{TLSClientConfig: trust, Dial: func(ctx context.Context, _ string, trust *tls.Config, cfg *quic.Config) (*quic.Conn, error) {
					return quic.DialAddr(ctx, n.https, trust, cfg)
				}}
				defer h3.Close()
				c.Transport = h3
			}
			test(t, versionClient{c, t, major})
		})
	}
}

func onlyVersion(major int) *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1(major == 1)
	p.SetHTTP2(major == 2)
	p.SetUnencryptedHTTP2(major == 2)
	return p
}

// call sends a GET, or a POST of unknown length if there is a body. Only the first takes the fast path. It returns the status with
// the body, and the header.
func (c versionClient) call(url, body string, headers ...string) (string, http.Header) {
	c.t.Helper()
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	if body != "" {
		req.Method, req.Body = http.MethodPost, io.NopCloser(strings.NewReader(body))
	}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		if req.Header.Add(name, value); name == "Host" {
			req.Host = value
		}
	}
	res, err := c.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.ProtoMajor != c.major {
		c.t.Fatalf("%s: %s, %v", url, res.Proto, err)
	}
	return fmt.Sprint(res.StatusCode, " ", string(text)), res.Header
}

func TestContentTypeIsNotGuessed(t *testing.T) {
	const page = "<html><script>alert(1)</script>"
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	n.put(routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{
		service("shop", "host=shop.example certificate=cert", task(t, "task", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hints" {
				w.WriteHeader(http.StatusEarlyHints)
			}
			w.Header()["Content-Type"] = r.URL.Query()["type"]
			w.Header().Set("X-Content-Type-Options", "nosniff")
			fmt.Fprint(w, page)
		})),
	}})
	n.eachVersion(roots, func(t *testing.T, c versionClient) {
		for _, body := range []string{"", "body"} {
			for path, want := range map[string]string{"/": "[]", "/hints": "[]", "/?type=image/png": `["image/png"]`} {
				if got, h := c.call("https://shop.example"+path, body); got != "200 "+page || fmt.Sprintf("%q", h["Content-Type"]) != want {
					t.Errorf("%s with body %q: %s, type %q, want %s", path, body, got, h["Content-Type"], want)
				}
			}
		}
	})
}

func TestHeadersOfLoadBalancers(t *testing.T) {
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	app := task(t, "task", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header["X-Forwarded-For"], r.Header["X-Forwarded-Proto"], r.Header["X-Forwarded-Port"])
	})
	state := routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{
		service("shop", "host=shop.example certificate=cert admin.path=/admin admin.allow=127.0.0.0/8", app),
		service("plain", "host=plain.example tls=off www=remove", app),
	}}
	const shop, admin = "https://shop.example/", "https://shop.example/admin"
	n.put(state)
	n.eachVersion(roots, func(t *testing.T, c versionClient) {
		if got, _ := c.call(shop, "", "X-Forwarded-Port: 1", "X-Forwarded-For: 192.0.2.7:1"); got != "200 [127.0.0.1] [https] [443]" {
			t.Error("the headers of an untrusted client count:", got)
		}
	})
	state.Proxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	n.put(state)
	n.eachVersion(roots, func(t *testing.T, c versionClient) {
		cases := []struct{ url, header, want string }{
			{shop, "X-Forwarded-Proto: wss", "200 [127.0.0.1] [https] [443]"},
			{shop, "X-Forwarded-Proto: HTTPS, http", "200 [127.0.0.1] [https] [443]"},
			{shop, "X-Forwarded-Proto: ws", "308"},
			{shop, "X-Forwarded-Port: 8443", "200 [127.0.0.1] [https] [8443]"},
			{shop, "X-Forwarded-Port: 65536", "200 [127.0.0.1] [https] [443]"},
			{shop, "Host: shop.example:444", "200 [127.0.0.1] [https] [444]"},
			{shop, "Host: plain.example", "404"},
			{shop, "X-Forwarded-For: 192.0.2.7:1234, 127.0.0.2:1", "200 [192.0.2.7]"},
			{shop, "X-Forwarded-For: [2001:db8::7]:1234", "200 [2001:db8::7]"},
			{shop, "X-Forwarded-For: [2001:db8::7]", "200 [2001:db8::7]"},
			{admin, "X-Forwarded-For: 127.0.0.2:1234", "200 [127.0.0.2]"},
			{admin, "X-Forwarded-For: 192.0.2.7:1234", "403"},
			{admin, "X-Forwarded-For: 192.0.2.7,", "403"},
			{admin, "X-Forwarded-For: 127.0.0.2, unknown", "403"},
			{"http://shop.example/", "X-Forwarded-Proto: wss", "200 [127.0.0.1] [https] [443]"},
			{"http://plain.example/", "X-Forwarded-Proto: https", "200 [127.0.0.1] [https] [443]"},
			{"http://plain.example/", "X-Forwarded-Proto: http", "200 [127.0.0.1] [http] [80]"},
			{"http://www.plain.example/", "X-Forwarded-Proto: https", "308 https://plain.example/"},
		}
		for _, body := range []string{"", "body"} {
			for _, one := range cases {
				if c.major == 3 && strings.HasPrefix(one.url, "http:") { // HTTP/3 always has TLS
					continue
				}
				got, h := c.call(one.url, body, one.header)
				if got += h.Get("Location"); !strings.HasPrefix(got, one.want) {
					t.Errorf("%s with %s and body %q: %s, want %s", one.url, one.header, body, got, one.want)
				}
			}
		}
	})
}

// mirrorTask starts a task that responds with the protocol and body of a request, and echoes a WebSocket message. It uses TLS if it
// gets a certificate.
func mirrorTask(t *testing.T, id string, cert []byte, h2 bool) routing.Task {
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprint(w, r.Proto, " ", string(body))
		} else if conn, err := websocket.Accept(w, r, nil); err == nil {
			defer conn.CloseNow()
			kind, text, _ := conn.Read(t.Context())
			_ = conn.Write(t.Context(), kind, text)
		}
	}))
	if cert == nil {
		s.Config.Protocols = onlyVersion(1)
		s.Config.Protocols.SetUnencryptedHTTP2(h2)
		s.Start()
	} else {
		pair, err := tls.X509KeyPair(cert, cert)
		if err != nil {
			t.Fatal(err)
		}
		s.TLS, s.EnableHTTP2 = &tls.Config{Certificates: []tls.Certificate{pair}}, h2
		s.StartTLS()
	}
	t.Cleanup(s.Close)
	return routing.Task{
		ID: id, Name: id, Weight: 1, Forwards: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(s.Listener.Addr().String())},
	}
}

// Requests, WebSockets and health checks reach tasks with h2c and HTTPS.
func TestProtocolsOfTasks(t *testing.T) {
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	inner, _ := certificatestest.Certificate(t, "app.internal")
	const shop = "host=shop.example certificate=cert health=/ "
	n.put(routing.State{Secrets: map[string][]byte{"cert": cert, "inner": inner}, Services: []routing.Service{
		service("h2c", shop+"path=/h2c protocol=h2c", mirrorTask(t, "h2c", nil, true)),
		service("host", shop+"path=/host protocol=https task-ca=cert", mirrorTask(t, "host", cert, false)),
		service("name", shop+"path=/name protocol=https task-ca=inner task-name=app.internal", mirrorTask(t, "name", inner, true)),
		service("any", shop+"path=/any protocol=https task-verify=off", mirrorTask(t, "any", inner, false)),
	}})
	for i := range 4 {
		eventually.True(t, "the tasks pass their health checks", func() bool { return n.status().Routes[i].Tasks[0].Healthy })
	}
	n.eachVersion(roots, func(t *testing.T, c versionClient) {
		for path, want := range map[string]string{"/h2c": "HTTP/2.0", "/host": "HTTP/1.1", "/name": "HTTP/2.0", "/any": "HTTP/1.1"} {
			for _, body := range []string{"", "body"} {
				if got, _ := c.call("https://shop.example"+path, body); got != "200 "+want+" "+body {
					t.Errorf("%s: %s, want %s %s", path, got, want, body)
				}
			}
			if c.major > 1 {
				continue
			}
			conn, _, err := websocket.Dial(t.Context(), "wss://shop.example"+path, &websocket.DialOptions{HTTPClient: c.Client})
			if err != nil {
				t.Fatal(path, err)
			}
			_ = conn.Write(t.Context(), websocket.MessageText, []byte("hello"))
			if _, text, err := conn.Read(t.Context()); string(text) != "hello" {
				t.Errorf("%s: the WebSocket returns %q (%v), want hello", path, text, err)
			}
			conn.CloseNow()
		}
	})
}

// A task that cannot be verified gets no request, and the status says why.
func TestUntrustedTasks(t *testing.T) {
	n := newNode(t)
	cert, _ := certificatestest.Certificate(t, "shop.example")
	other, _ := certificatestest.Certificate(t, "shop.example")
	app := mirrorTask(t, "app", cert, true)
	serve := func(labels string, tasks ...routing.Task) {
		n.put(routing.State{Secrets: map[string][]byte{"cert": cert, "other": other, "text": []byte("text")}, Services: []routing.Service{
			service("shop", "host=shop.example tls=off protocol=https "+labels, tasks...),
		}})
	}
	serve("task-ca=cert", app, mirrorTask(t, "other", other, false), mirrorTask(t, "plain", nil, false))
	eventually.True(t, "a request has tried an untrusted task", func() bool {
		if got, _ := (versionClient{n.client(), t, 1}).call("http://shop.example/", "body"); got != "200 HTTP/2.0 body" {
			t.Fatal("want the response of the trusted task, got ", got)
		}
		return n.status().Routes[0].Problem != ""
	})
	for labels, want := range map[string]string{
		"task-verify=on":                      "x509:",
		"task-ca=other":                       "unknown authority",
		"task-ca=cert task-name=app.internal": "not app.internal",
		"task-ca=text":                        "secret text",
		"task-ca=missing":                     "secret missing",
	} {
		serve("health=/ task-verify=off", app) // its connection must not be used afterwards
		eventually.True(t, "the task is healthy", func() bool { return n.status().Routes[0].Tasks[0].Healthy })
		serve("health=/ "+labels, app)
		eventually.True(t, labels+" is reported", func() bool { return strings.Contains(n.status().Routes[0].Problem, want) })
		if n.status().Routes[0].Tasks[0].Healthy {
			t.Errorf("%s: the task passes its health check", labels)
		}
	}
}
