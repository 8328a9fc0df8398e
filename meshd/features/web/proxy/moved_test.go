package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// countedConn counts how many connections of a client are open.
type countedConn struct {
	net.Conn
	open *atomic.Int32
}

func (c countedConn) Close() error {
	err := c.Conn.Close()
	if !errors.Is(err, net.ErrClosed) {
		c.open.Add(-1)
	}
	return err
}

// countingClient returns a client for a major version of HTTP that counts its open connections.
func (n *node) countingClient(version int, config *tls.Config, open *atomic.Int32) *http.Client {
	if version == 3 {
		return &http.Client{Transport: &http3.Transport{TLSClientConfig: config, Dial: func(ctx context.Context, _ string, c *tls.Config, q *quic.Config) (*quic.Conn, error) {
			conn, err := quic.DialAddr(ctx, n.https, c, q)
			if err == nil {
				open.Add(1)
				context.AfterFunc(conn.Context(), func() { open.Add(-1) })
			}
			return conn, err
		}}}
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: version == 2, DialContext: func(_ context.Context, network, _ string) (net.Conn, error) {
		conn, err := net.Dial(network, n.https)
		open.Add(1)
		return countedConn{conn, open}, err
	}}}
}

// When an address has moved, its idle connections are closed, and its downloads finish.
func TestMovedAddress(t *testing.T) {
	n, finish := newNode(t), make(chan struct{})
	cert, roots := certificatestest.Certificate(t, "shop.example")
	shop := task(t, "shop", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/download" {
			io.WriteString(w, "start ")
			w.(http.Flusher).Flush()
			select {
			case <-finish:
			case <-t.Context().Done():
			}
		}
		io.WriteString(w, "end")
	})
	state := routing.State{
		Secrets: map[string][]byte{"cert": cert}, Services: []routing.Service{service("shop", "host=shop.example certificate=cert", shop)},
	}
	state.Moved = []netip.Addr{netip.MustParseAddr("192.0.2.10")}
	n.put(state)
	var idle, busy atomic.Int32
	get := func(version int, path string, open *atomic.Int32) *http.Response {
		res, err := n.countingClient(version, &tls.Config{RootCAs: roots}, open).Get("https://shop.example" + path)
		if err != nil || res.ProtoMajor != version {
			t.Fatalf("HTTP/%d: %v, %v", version, res, err)
		}
		t.Cleanup(func() { res.Body.Close() })
		return res
	}
	var downloads []*http.Response
	for version := 1; version <= 3; version++ {
		io.Copy(io.Discard, get(version, "/", &idle).Body)
		downloads = append(downloads, get(version, "/download", &busy))
	}
	if idle.Load() != 3 {
		t.Fatalf("%d of 3 connections are open after another address has moved", idle.Load())
	}
	state.Moved = []netip.Addr{netip.MustParseAddrPort(n.https).Addr()}
	n.put(state)
	if !get(1, "/", new(atomic.Int32)).Close {
		t.Error("a response keeps its connection alive")
	}
	eventually.Within(deadline).True(t, "idle connections are closed", func() bool { return idle.Load() == 0 })
	close(finish)
	for _, res := range downloads {
		if body, err := io.ReadAll(res.Body); string(body) != "start end" || err != nil {
			t.Errorf("download over %s: %q, %v", res.Proto, body, err)
		}
	}
}
