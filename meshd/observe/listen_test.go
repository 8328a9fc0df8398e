package observe

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"
)

// A client that holds connections open must not block other clients' scrapes.
func TestConnectionsOfOneSourceAreLimited(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- twoNodes().observer(t).serve(ctx, l) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	from := func(addr string) net.Dialer {
		return net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(addr)}, Timeout: time.Minute}
	}
	greedy := from("127.0.0.2")
	var held []net.Conn
	for range maxScrapers {
		c, err := greedy.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		held = append(held, c)
	}
	c := held[len(held)-1]
	c.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
		t.Errorf("a connection above the limit is kept: %v", err)
	}

	scraper := from("127.0.0.3")
	client := http.Client{Transport: &http.Transport{DialContext: scraper.DialContext, DisableKeepAlives: true}, Timeout: time.Minute}
	for range 2 * maxScrapersPerSource { // closed connections no longer count
		resp, err := client.Get("http://" + l.Addr().String() + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(text), "meshd_build_info") {
			t.Fatalf("status %d, %v", resp.StatusCode, err)
		}
	}
}

// slowClient is a client that does not read its response until release is closed.
type slowClient struct {
	httptest.ResponseRecorder
	began   chan struct{}
	release chan struct{}
}

func (c *slowClient) Write(b []byte) (int, error) {
	select {
	case c.began <- struct{}{}:
	default:
	}
	<-c.release
	return len(b), nil
}

// A client that starts as many scrapes as possible and reads no response must not block other clients' scrapes.
func TestScrapesOfOneSourceAreLimited(t *testing.T) {
	h := twoNodes().observer(t).server().Handler
	scrape := func(w http.ResponseWriter, source string) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil)
		r.RemoteAddr = source
		h.ServeHTTP(w, r)
	}
	began, release := make(chan struct{}, maxScrapersPerSource), make(chan struct{})
	var slow sync.WaitGroup
	for i := range maxScrapersPerSource {
		slow.Go(func() { scrape(&slowClient{began: began, release: release}, fmt.Sprintf("192.0.2.1:%d", i+1)) })
	}
	<-began
	select {
	case <-began:
		t.Error("a client has two scrapes at the same time")
	case <-time.After(50 * time.Millisecond):
	}
	other := httptest.NewRecorder()
	scrape(other, "192.0.2.2:1")
	if other.Code != http.StatusOK || !strings.Contains(other.Body.String(), "meshd_build_info") {
		t.Errorf("another client gets status %d", other.Code)
	}
	close(release)
	slow.Wait()
}

func TestSourceOf(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1:80": "192.0.2.1/32", "[::ffff:192.0.2.1]:80": "192.0.2.1/32", "[2001:db8::1]:80": "2001:db8::/64", "[fe80::1%eth0]:80": "fe80::/64",
	} {
		if got := sourceOf(addr).String(); got != want {
			t.Errorf("%s: %s, want %s", addr, got, want)
		}
	}
}
