package proxy

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/internal/overlimit"
	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/proxy/upstream"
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
	var vitals web.Vitals
	if err := json.Unmarshal(n.read("/vitals"), &vitals); err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(vitals.Limits, func(s overlimit.Status) bool { return !s.Problem })
	if len(got) != 1 || got[0].Limit != overlimit.HTTPResponseHeader || got[0].Service != "shop" || !got[0].Client.IsLoopback() {
		t.Errorf("got the problems %+v, want one for the response of shop", got)
	}
}
