package connect

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// test/suites/issuers logs in through a proxy, and uses the credential through it.
func TestTunnel(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Authorization", r.Header.Get("Proxy-Authorization"))
		if user, password, _ := r.BasicAuth(); r.Method != http.MethodConnect || user != "ada" || password != "p@ss" {
			w.WriteHeader(http.StatusProxyAuthRequired)
		} else if r.Host == "silent.test:2376" {
			giveUp()
			<-r.Context().Done()
		}
	}))
	defer server.Close()
	via, _ := url.Parse(server.URL)
	if _, err := tunnel(ctx, via, "cluster.test:2376"); err == nil || !strings.Contains(err.Error(), "407") {
		t.Errorf("without a password: %v, want status 407", err)
	}
	via.User = url.UserPassword("ada", "p@ss")
	conn, err := tunnel(ctx, via, "cluster.test:2376")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if _, err := tunnel(ctx, via, "silent.test:2376"); !errors.Is(err, context.Canceled) {
		t.Errorf("a silent proxy: %v, want the end of the context", err)
	}
}
