package api_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/meshd/meshd/meshd/api"
	"github.com/meshd/meshd/meshd/api/apitest"
)

// newTCPServer returns a server that listens on TCP, and its URL.
func newTCPServer(t *testing.T, c api.Config) (r *apitest.Rig, url string) {
	r = apitest.New(t)
	c.Node, c.Engine = r.Node, r.Engine.Socket
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- api.New(c).Serve(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	r.Client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	return r, "http://" + l.Addr().String()
}

func TestWebPagesAreRejected(t *testing.T) {
	r, url := newTCPServer(t, api.Config{})
	open, openURL := newTCPServer(t, api.Config{AnyOrigin: true})
	self, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	request := func(r *apitest.Rig, url, method, host string, header ...string) int {
		t.Helper()
		req, err := http.NewRequest(method, url, strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		req.Host = host
		for i := 0; i+1 < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		res, err := r.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		return res.StatusCode
	}
	for _, c := range []struct {
		host     string
		header   []string
		rejected bool
	}{
		{host: "127.0.0.1:2375"}, {host: "[::1]:2375"}, {host: "localhost:2375"}, {host: "LocalHost"}, {host: "docker"}, {host: self + ":2375"},
		{host: "api.moby.localhost"}, {host: "docker.example.com"},
		{host: "localhost:2375", header: []string{"Origin", "http://localhost:8080"}},
		{host: "127.0.0.1:2375", header: []string{"Origin", "http://127.0.0.1:2375", "Sec-Fetch-Site", "same-origin"}},
		{host: "pages.example.org:2375", rejected: true}, {host: "localhost.example.org", rejected: true}, {host: "example.org.", rejected: true},
		{host: "127.0.0.1:2375", header: []string{"Origin", "https://pages.example.org"}, rejected: true},
		{host: "127.0.0.1:2375", header: []string{"Origin", "http://198.51.100.7"}, rejected: true},
		{host: "127.0.0.1:2375", header: []string{"Origin", "null"}, rejected: true},
		{host: "127.0.0.1:2375", header: []string{"Sec-Fetch-Site", "cross-site"}, rejected: true},
		{host: "localhost:2375", header: []string{"Origin", "http://localhost:8080", "Sec-Fetch-Site", "same-site"}, rejected: true}, // the page may come from a container
	} {
		// Requests for the swarm, for the engine and for meshd itself, some of which change something.
		for call, status := range map[string]int{
			"POST /swarm/leave": http.StatusServiceUnavailable, "GET /containers/json": http.StatusOK, "POST /echo/x": http.StatusCreated, "POST /mesh/shutdown": http.StatusNoContent,
		} {
			method, path, _ := strings.Cut(call, " ")
			want := status
			if c.rejected {
				want = http.StatusForbidden
			}
			if got := request(r, url+path, method, c.host, c.header...); got != want {
				t.Errorf("%s to host %s with %q: status %d, want %d", call, c.host, c.header, got, want)
			}
			if got := request(open, openURL+path, method, c.host, c.header...); got != status {
				t.Errorf("%s to host %s with %q and AnyOrigin: status %d, want %d", call, c.host, c.header, got, status)
			}
		}
	}
	// Browsers cannot connect to a unix socket, so the Host header does not matter there.
	local := apitest.New(t)
	if got := request(local, "http://pages.example.org/containers/json", http.MethodGet, ""); got != http.StatusOK {
		t.Errorf("on the unix socket: status %d", got)
	}
}

// TestWebPagesWithCertificateAreRejected checks requests of a browser that has a client certificate. It sends the
// certificate also for pages of other sites.
func TestWebPagesWithCertificateAreRejected(t *testing.T) {
	r := apitest.New(t)
	for _, c := range []struct {
		method, site, mode string
		rejected           bool
	}{
		{"POST", "cross-site", "no-cors", true}, {"POST", "cross-site", "navigate", true}, {"GET", "cross-site", "no-cors", true},
		{"GET", "cross-site", "navigate", false},                                        // the user has followed a link
		{"POST", "same-site", "no-cors", true}, {"GET", "same-site", "websocket", true}, // the page may come from a container that publishes another port
		{"GET", "same-site", "navigate", false},
		{"POST", "same-origin", "cors", false}, {"POST", "", "", false},
	} {
		req := httptest.NewRequest(c.method, "/echo/x", strings.NewReader("{}"))
		req.TLS = &tls.ConnectionState{}
		req.Header.Set("Origin", "https://ui.example.org") // a reverse proxy may pass it on
		req.Header.Set("Sec-Fetch-Site", c.site)
		req.Header.Set("Sec-Fetch-Mode", c.mode)
		w := httptest.NewRecorder()
		if r.Server.ServeHTTP(w, req); (w.Code == http.StatusForbidden) != c.rejected {
			t.Errorf("%+v: status %d", c, w.Code)
		}
	}
}
