package observe

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// If the listen host is "cluster", machines outside the cluster must get no response.
func TestMetricsForTheClusterOnly(t *testing.T) {
	f := twoNodes()
	f.inside = at("127.0.0.2")
	o := f.observer(t)
	l, err := o.listen(t.Context(), ClusterHost+":0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- o.serve(ctx, l) }()
	defer func() { cancel(); <-done }()
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	get := func(from string) (string, error) {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		client := http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}, Timeout: time.Minute}
		r, err := client.Get("http://127.0.0.1:" + port + "/metrics")
		if err != nil {
			return "", err
		}
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		return string(text), err
	}
	if text, err := get("127.0.0.2"); err != nil || !strings.Contains(text, "meshd_build_info") {
		t.Errorf("from inside: %v, %s", err, text)
	}
	if text, err := get("127.0.0.3"); err == nil {
		t.Errorf("from outside: %s", text)
	}
}
