package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/web/route"
)

// For tasks and clients, relay behaves exactly like httputil.ReverseProxy.
func TestRelay(t *testing.T) {
	requests := map[string]string{
		"GET /":                           "",
		"GET /api/a%2Fb?x=1;y=%20&z":      "Accept: a, b|User-Agent: test|Cookie: a=1",
		"POST /api/":                      "Content-Length: 0",
		"DELETE /api":                     "Connection: close, X-Hop|X-Hop: 1|Keep-Alive: 5|Te: gzip, trailers|Proxy-Authorization: x",
		"HEAD /api/head":                  "X-Forwarded-For: 192.0.2.1|Forwarded: for=192.0.2.1|X_forwarded_host: other|X-Real-Ip: 192.0.2.1",
		"GET /api/two?lines=of-one-thing": "X-Two: 1|X-Two: 2",
	}
	responses := []string{
		"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-Two: 1\r\nX-Two: 2\r\nConnection: X-Hop\r\nX-Hop: 1\r\nKeep-Alive: 5\r\nAlt-Svc: clear\r\n\r\nok",
		"HTTP/1.1 404 Not Found\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\nTrailer: X-Sum\r\n\r\n2\r\nok\r\n0\r\nX-Sum: 1\r\n\r\n",
		"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 304 Not Modified\r\nEtag: \"1\"\r\n\r\n",
		"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nuntil the end",
	}
	for line, headers := range requests {
		for _, response := range responses {
			if strings.HasPrefix(line, "HEAD") { // without the body
				final := strings.LastIndex(response, "HTTP/1.1 ")
				response = response[:final+strings.Index(response[final:], "\r\n\r\n")+len("\r\n\r\n")]
			}
			var seen []string
			for _, forward := range []func(*exchange){(*exchange).relay, (*exchange).reverse} {
				var got string
				b, _ := rawTask(t, func(r *http.Request) string {
					got = fmt.Sprintln(r.Method, r.RequestURI, r.Host, r.ContentLength) + lines(r.Header)
					return response
				})
				w := forwarded(t, b, line, headers, forward)
				body, _ := io.ReadAll(w.Body)
				delete(w.Header, "Date")
				seen = append(seen, fmt.Sprint(got, "\n", w.StatusCode, " ", string(body), "\n", lines(w.Header), lines(w.Trailer)))
			}
			if diff := cmp.Diff(seen[1], seen[0]); diff != "" {
				t.Errorf("%s, %.30q:\n%s", line, response, diff)
			}
		}
	}
}

// forwarded sends a request to b through forward, and returns the response.
func forwarded(t *testing.T, b *backend, line, headers string, forward func(*exchange)) *http.Response {
	method, path, _ := strings.Cut(line, " ")
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{
			ResponseWriter: w, request: r, client: netip.MustParseAddr("2001:db8::1"), proxy: &Proxy{quiet: log.New(io.Discard, "", 0)},
			target: &target{Route: &route.Route{Path: "/api", Strip: true}, backends: []weighted{{b, 1}}, heaviest: 1, stats: &stats{}},
		}
		x.proxy.streams.open = map[*admission]func(){}
		x.proxy.view.Store(&view{targets: map[string]*target{"": x.target}})
		x.taskURL, _ = x.target.taskURL(r.URL)
		x.editRequest()
		forward(x)
	}))
	defer s.Close()
	r, err := http.NewRequestWithContext(t.Context(), method, s.URL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Host = "shop.example"
	r.Header.Set("User-Agent", "")
	for h := range strings.SplitSeq(headers, "|") {
		if name, value, found := strings.Cut(h, ": "); found {
			r.Header[name] = append(r.Header[name], value)
		}
	}
	transport := &http.Transport{DisableCompression: true}
	defer transport.CloseIdleConnections()
	res, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// lines returns headers in the order of their names.
func lines(h http.Header) string {
	var all []string
	for name, values := range h {
		all = append(all, fmt.Sprintln(name, values))
	}
	slices.Sort(all)
	return strings.Join(all, "")
}

// A chunked response that has fully arrived gets a Content-Length, and large responses arrive intact.
func TestResponsesOfKnownLength(t *testing.T) {
	large := strings.Repeat("0123456789", 100_000)
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	b, _ := rawTask(t, func(r *http.Request) string {
		switch r.URL.Path {
		case "/large":
			return "HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + large
		case "/broken":
			return "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1000001\r\n\r\n" + large
		default:
			return "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n"
		}
	})
	shop := web.Task{ID: "task", Forwards: map[uint16]netip.AddrPort{80: b.addr}}
	n.put(web.State{Secrets: map[string][]byte{"cert": cert}, Services: []web.Service{
		service("plain", "host=plain.example tls=off", shop), service("shop", "host=shop.example certificate=cert", shop),
	}})
	c := n.client()
	c.Transport = &http.Transport{DialContext: c.Transport.(*http.Transport).DialContext, TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer c.CloseIdleConnections()
	for _, url := range []string{"http://plain.example", "https://shop.example"} {
		for range 3 {
			for path, want := range map[string]string{"/large": large, "/short": "ok", "/broken": large} {
				res, err := c.Get(url + path)
				if err != nil {
					t.Fatal(err)
				}
				body, err := io.ReadAll(res.Body)
				res.Body.Close()
				whole := string(body) == want && err == nil
				if whole != (path != "/broken") || res.ContentLength < int64(len(want)) {
					t.Errorf("%s%s: %d bytes, announced were %d (%v)", url, path, len(body), res.ContentLength, err)
				}
			}
		}
	}
}

// Tasks get the same request whether its body has come with the headers or not.
func TestRequestBodies(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off max-body=100", task(t, "task", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprint(w, r.Method, " ", r.ContentLength, " ", string(body))
	})))
	for _, method := range []string{http.MethodPost, http.MethodPut, http.MethodGet} {
		for _, pause := range []time.Duration{0, 10 * time.Millisecond} {
			conn, err := net.Dial("tcp", n.http)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(deadline))
			from := bufio.NewReader(conn)
			for range 3 {
				head := method + " / HTTP/1.1\r\nHost: shop.example\r\nContent-Length: 4\r\n\r\n"
				if pause == 0 {
					head += "body"
				}
				_, _ = io.WriteString(conn, head)
				if pause > 0 {
					time.Sleep(pause)
					_, _ = io.WriteString(conn, "body")
				}
				res, err := http.ReadResponse(from, nil)
				if err != nil {
					t.Fatal(err)
				}
				if body, _ := io.ReadAll(res.Body); string(body) != method+" 4 body" {
					t.Errorf("%s, pause of %v: %s %q", method, pause, res.Status, body)
				}
			}
		}
	}
}

func TestRelayStreamKeepsEarlyResponsesAndAddsNoAgent(t *testing.T) {
	c := newContainer(t)
	c.handle(c.addTask(), func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Link", "</a>")
		w.WriteHeader(http.StatusEarlyHints)
		fmt.Fprint(w, r.Proto, r.Header["User-Agent"])
	})
	var early string
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(status int, h textproto.MIMEHeader) error {
		early = fmt.Sprint(status, h["Link"])
		return nil
	}})
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+vip, nil)
	c.must(err)
	r.Header.Set("User-Agent", "")
	c.contains(textOf(c.caller(2).Do(r)), "HTTP/2.0[]")
	c.contains(early, "103 [</a>]")
}
