package certificates

import (
	"bytes"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/features/web/certificates/certificatestest"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/test/support/eventually"
)

// store saves files as another node does.
func (n *node) store(t *testing.T, files map[string][]byte) {
	t.Helper()
	var keys []string
	for key, value := range files {
		if err := n.Store(t.Context(), key, value); err != nil {
			t.Fatal(err)
		}
		keys = append(keys, key)
	}
	n.changes <- keys
}

// Only one node may order certificates. The others must use those that it stores, and know why an order fails.
func TestOneNodeOrders(t *testing.T) {
	var orders atomic.Int32
	authority := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		orders.Add(1)
		http.Error(w, "out of order", http.StatusTeapot)
	}))
	defer authority.Close()
	n := newNode(t.TempDir())
	p := n.provider(t)
	acme := routing.ACME{
		Directory: authority.URL, Roots: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Certificate().Raw}),
	}
	p.Set(Want{ACME: acme, Order: map[string]*DNS{"shop.test": nil, "*.wild.test": nil, "bad.test": nil}})
	issuer := p.state.Load().issuances[nil].issuer.IssuerKey()
	for _, name := range []string{"shop.test", "*.wild.test"} {
		pair, _ := certificatestest.Certificate(t, name)
		at := bytes.Index(pair, []byte("-----BEGIN PRIVATE KEY"))
		n.store(t, map[string][]byte{
			certmagic.StorageKeys.SiteCert(issuer, name): pair[:at], certmagic.StorageKeys.SitePrivateKey(issuer, name): pair[at:],
			certmagic.StorageKeys.SiteMeta(issuer, name): []byte(`{"sans":["` + name + `"]}`),
		})
		eventually.True(t, name+" has the certificate of another node", func() bool { return p.Ready(strings.Replace(name, "*", "any", 1)) })
	}
	n.store(t, map[string][]byte{path.Join(failureDir, "bad.test"): []byte(`{"Text": "no address"}`)})
	eventually.True(t, "the problem of another node is known", func() bool { return problemOf(p, "bad.test") == "no address" })
	if orders.Load() != 0 {
		t.Error("a certificate was ordered while another node does that")
	}

	close(n.orderLock)
	eventually.True(t, "this node orders, and stores why it fails", func() bool {
		f := p.loadFailure(t.Context(), "bad.test")
		return orders.Load() > 0 && f != nil && f.Count > 0 && strings.HasPrefix(problemOf(p, "bad.test"), f.Text+"; next attempt at ")
	})
}

// After a failed order, no node may retry too early. The CA blocks names that fail too often.
func TestFailedOrders(t *testing.T) {
	names := certificatestest.NewDNS(t)
	names.Hide(true)
	dir := t.TempDir()
	first := newNode(dir)
	close(first.orderLock)
	p := first.provider(t, time.Millisecond, time.Hour)
	port := serveChallenges(t, p)
	a := certificatestest.Start(t, names, port, port)
	want := func(hosts ...string) Want {
		w := Want{ACME: a.ACME, HTTPPort: port, HTTPSPort: port, Order: map[string]*DNS{}}
		for _, h := range hosts {
			w.Order[h] = nil
		}
		return w
	}
	failures := func(p *Provider) int {
		if f := p.state.Load().names["bad.example"].failure.Load(); f != nil {
			return f.Count
		}
		return 0
	}
	p.Set(want("bad.example"))
	eventually.True(t, "two failures", func() bool { return failures(p) == 2 })
	eventually.True(t, "the second failure in the storage", func() bool { // Stop does not wait for that
		f := p.loadFailure(t.Context(), "bad.example")
		return f != nil && f.Count == 2
	})
	p.Stop()

	// The order would succeed now, but the node that takes over must continue the backoff.
	names.Hide(false)
	second := newNode(dir)
	close(second.orderLock)
	p = second.provider(t, time.Millisecond, time.Hour)
	p.Set(want("bad.example", "new.example"))
	eventually.True(t, "another certificate", func() bool { return p.Ready("new.example") })
	if p.Ready("bad.example") || failures(p) != 2 {
		t.Errorf("a node that takes over does not wait: %d failures", failures(p))
	}
	p.Stop()

	third := newNode(dir)
	close(third.orderLock)
	p = third.provider(t, time.Millisecond)
	p.Set(want("bad.example"))
	eventually.True(t, "the certificate after the pause", func() bool { return p.Ready("bad.example") })
	if problem := problemOf(p, "bad.example"); problem != "" {
		t.Error("a problem remains: ", problem)
	}
}

// One node renews a certificate, and the others use it.
func TestRenewal(t *testing.T) {
	const host = "shop.test"
	dir := t.TempDir()
	renews, follows := newNode(dir), newNode(dir)
	close(renews.orderLock)
	want := Want{ACME: routing.ACME{Directory: routing.Internal}, Order: map[string]*DNS{host: nil}}
	a, b := renews.provider(t), follows.provider(t)
	a.Set(want)
	b.Set(want)
	eventually.True(t, "the certificate", func() bool { return a.Ready(host) })
	follows.changes <- []string{certmagic.StorageKeys.SiteMeta(routing.Internal, host)}
	eventually.True(t, "the certificate on the other node", func() bool { return b.Ready(host) })
	old := served(t, b, host)

	if _, err := a.Renew(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	follows.changes <- []string{certmagic.StorageKeys.SiteMeta(routing.Internal, host)}
	eventually.True(t, "the renewed certificate on the other node", func() bool { return !bytes.Equal(served(t, b, host).Certificate[0], old.Certificate[0]) })
}
