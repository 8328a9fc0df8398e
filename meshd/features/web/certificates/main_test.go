package certificates

import (
	"context"
	"crypto/tls"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"
)

// node is the storage of a node. All nodes of a cluster have the same directory.
type node struct {
	certmagic.FileStorage
	orderLock chan struct{} // closed when this node gets the order lock
	changes   chan []string

	mu     sync.RWMutex // read-locked while files are created
	closed bool
}

// newNode returns a node that does not hold the order lock.
func newNode(dir string) *node {
	return &node{FileStorage: certmagic.FileStorage{Path: dir}, orderLock: make(chan struct{}), changes: make(chan []string)}
}

// close refuses new files. Provider.Stop does not wait for orders, which would write while the test removes the directory.
func (n *node) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
}

func (n *node) unlessClosed(create func() error) error {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if n.closed {
		return fs.ErrClosed
	}
	return create()
}

func (n *node) Store(ctx context.Context, key string, value []byte) error {
	return n.unlessClosed(func() error { return n.FileStorage.Store(ctx, key, value) })
}

func (n *node) Lock(ctx context.Context, name string) error {
	return n.unlessClosed(func() error { return n.FileStorage.Lock(ctx, name) })
}

func (n *node) Lead(ctx context.Context, _ string, work func(context.Context)) {
	select {
	case <-n.orderLock:
		work(ctx)
	case <-ctx.Done():
	}
}

func (n *node) Changes() <-chan []string { return n.changes }

func (n *node) Err() error { return nil }

// provider returns a Provider for the node. pauses, if given, replace its backoff schedule.
func (n *node) provider(t *testing.T, pauses ...time.Duration) *Provider {
	t.Helper()
	p, err := New(n, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.close)
	t.Cleanup(p.Stop)
	if len(pauses) > 0 {
		p.pauses = pauses
	}
	p.SetPortHolder("")
	return p
}

// served returns the certificate that a client of a host name gets.
func served(t *testing.T, p *Provider, host string) *tls.Certificate {
	t.Helper()
	cert, err := p.Get(&tls.ClientHelloInfo{ServerName: host, SupportedVersions: []uint16{tls.VersionTLS13}, SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}})
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// serveChallenges serves a Provider's HTTP-01 challenge responses, and returns the port.
func serveChallenges(t *testing.T, p *Provider) int {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !p.ServeChallenge(w, r) {
			http.NotFound(w, r)
		}
	})}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return l.Addr().(*net.TCPAddr).Port
}

func problemOf(p *Provider, host string) string {
	_, problem := p.Describe(host)
	return strings.TrimSpace(problem)
}
