package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/features/web/proxy/upstream"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

func (n *node) read(path string) []byte {
	n.t.Helper()
	res, err := n.control.Get("http://proxy" + path)
	if err != nil {
		n.t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	return text
}

func TestLimitsAreCountedAndReported(t *testing.T) {
	n := newNode(t)
	n.serve(service("shop", "host=shop.example tls=off", task(t, "shop.1", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Large", strings.Repeat("x", upstream.MaxResponseHeader))
	})))
	large := strings.Repeat("x", maxHeader)
	for header, want := range map[string]int{"x": http.StatusBadGateway, large: http.StatusRequestHeaderFieldsTooLarge} {
		conn, err := net.Dial("tcp", n.http)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(deadline))
		_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: shop.example\r\nX-Large: "+header+"\r\n\r\n")
		if res, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || res.StatusCode != want {
			t.Fatalf("got %v, %v, want status %d", res, err, want)
		}
	}
	for _, line := range []string{`{limit="http_header_size"} 1`, `{limit="http_response_header"} 1`, `{limit="http_connections"} 0`} {
		eventually.True(t, "the metrics have "+line, func() bool { return strings.Contains(string(n.read("/metrics")), line) })
	}
	var vitals routing.Vitals
	if err := json.Unmarshal(n.read("/vitals"), &vitals); err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(vitals.Limits, func(s overlimit.Status) bool { return !s.Problem })
	if len(got) != 1 || got[0].Limit != overlimit.HTTPResponseHeader || got[0].Service != "shop" || !got[0].Client.IsLoopback() {
		t.Errorf("got the problems %+v, want one for the response of shop", got)
	}
}

func (n *node) awaitCount(limit string, count int) {
	n.t.Helper()
	line := fmt.Sprintf("{limit=%q} %d\n", limit, count)
	eventually.True(n.t, "the metrics have "+line, func() bool { return strings.Contains(string(n.read("/metrics")), line) })
}

func TestLargeHeadersAreCountedInEachVersion(t *testing.T) {
	n := newNode(t)
	cert, roots := certificatestest.Certificate(t, "shop.example")
	shop := service("shop", "host=shop.example certificate=cert", task(t, "task", says("shop")))
	n.put(routing.State{Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{shop}})
	n.eachVersion(roots, func(t *testing.T, c versionClient) {
		for size, want := range map[int]string{maxHeader - 1000: "200", maxHeader + 1000: "431"} {
			got, _ := c.call("https://shop.example/", "", "Cookie: a="+strings.Repeat("x", size))
			if !strings.HasPrefix(got, want) {
				t.Errorf("a cookie of %d bytes gets %q, want status %s", size, got, want)
			}
		}
	})
	n.awaitCount(overlimit.HTTPHeaderSize, 3)
}

// mute is a socket that receives nothing.
type mute struct{ net.PacketConn }

func (m mute) ReadFrom(into []byte) (int, net.Addr, error) {
	for {
		if _, _, err := m.PacketConn.ReadFrom(into); err != nil {
			return 0, nil, err
		}
	}
}

func TestSilentClientsAreCounted(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.serve(service("shop", "host=shop.example", task(t, "task", says("shop"))))
	for _, address := range []string{n.http, n.https} {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	to, _ := net.ResolveUDPAddr("udp", n.https)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		_, err := quic.Dial(ctx, mute{udp}, to, &tls.Config{ServerName: "shop.example", NextProtos: []string{"h3"}}, nil)
		ended <- err
	}()
	defer func() { cancel(); <-ended }()
	n.awaitCount(overlimit.HTTPHeaderTime, 3)
}

func TestLargeHeadersOfCallsAreCounted(t *testing.T) {
	c := newContainer(t)
	c.handle(c.addTask(), says("task"))
	c.say("GET / HTTP/1.1\r\nHost: web\r\nX-Large: " + strings.Repeat("x", 1<<20) + "\r\n\r\n")
	c.awaitCount(overlimit.HTTPHeaderSize, 1)
}
