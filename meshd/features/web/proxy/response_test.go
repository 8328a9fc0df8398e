package proxy

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
)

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
	shop := routing.Task{ID: "task", Forwards: map[uint16]netip.AddrPort{80: b.addr}}
	n.put(routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{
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

// A client with HTTP/2 gets a complete response at once, although the task still reads its upload.
func TestEarlyResponseOverHTTP2(t *testing.T) {
	n := newNode(t)
	n.serve(service("a", "host=a.example tls=off", task(t, "task", func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		w.Header().Set("Content-Length", "2")
		io.WriteString(w, "ok")
		w.(http.Flusher).Flush()
		io.Copy(io.Discard, r.Body)
	})))
	client := n.client()
	client.Timeout, client.Transport.(*http.Transport).Protocols = deadline/2, onlyVersion(2)
	upload, more := io.Pipe()
	defer more.Close()
	defer time.AfterFunc(client.Timeout, func() { more.Close() }).Stop()
	res, err := client.Post("http://a.example/", "text/plain", upload)
	n.must(err)
	defer res.Body.Close()
	_, err = io.ReadFull(res.Body, make([]byte, 2))
	n.must(err)
}

// Two attempts may read the trailer of a request at once, so none may change it.
func TestTrailerIsCopied(t *testing.T) {
	x := &exchange{call: &call{}, target: &target{Route: &route.Route{}}}
	x.request = &http.Request{Trailer: http.Header{"X-Forwarded-For": nil}}
	if got := x.trailer(); len(got) != 0 || len(x.request.Trailer) != 1 {
		t.Errorf("got %v, and the request has %v", got, x.request.Trailer)
	}
}
