package certificates

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/routing/route"
)

// covering returns the wildcard that covers a host name, or "" if there is none. Clients refuse wildcards such as *.lan.
func covering(host string) string {
	if w := route.Wildcard(host); w != host && strings.Count(w, ".") > 1 {
		return w
	}
	return ""
}

// load serves the best stored certificate for a name, and returns it. If there is none, it returns nil and the previous one stays
// in use: the authority may have changed, or another node may be in the middle of writing the files.
func (p *Provider) load(ctx context.Context, n *name) (*tls.Certificate, error) {
	n.loading.Lock()
	defer n.loading.Unlock()
	cert, err := p.newest(ctx, n.issuance.issuer.IssuerKey(), n.text)
	if err == nil && !valid(cert) && n.issuance != p.internal {
		var other *tls.Certificate
		if other, err = p.newest(ctx, imported, n.text); valid(other) {
			cert = other
		}
	}
	if err != nil {
		return nil, err
	}
	if valid(cert) || !n.isReady() && cert != nil {
		n.cert.Store(cert)
	}
	return cert, nil
}

// newest returns an issuer's most recent certificate for a host name or its wildcard, or nil if there is none.
func (p *Provider) newest(ctx context.Context, issuer, host string) (*tls.Certificate, error) {
	exact, err := p.read(ctx, issuer, host)
	if err != nil || covering(host) == "" {
		return exact, err
	}
	wildcard, err := p.read(ctx, issuer, covering(host))
	if valid(wildcard) && (!valid(exact) || wildcard.Leaf.NotBefore.After(exact.Leaf.NotBefore)) {
		return wildcard, nil
	}
	return exact, err
}

// read returns a stored certificate, or nil if it is missing or unusable. A node that dies during a renewal can leave the new key
// with the old certificate.
func (p *Provider) read(ctx context.Context, issuer, host string) (*tls.Certificate, error) {
	chain, err := p.storage.Load(ctx, certmagic.StorageKeys.SiteCert(issuer, host))
	key := chain
	if err == nil && issuer != imported {
		key, err = p.storage.Load(ctx, certmagic.StorageKeys.SitePrivateKey(issuer, host))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	cert, err := tls.X509KeyPair(chain, key)
	if own := (internalAuthority{p.storage}); err != nil || issuer == own.IssuerKey() && !own.signed(ctx, cert.Leaf) {
		return nil, nil
	}
	return &cert, nil
}

func valid(cert *tls.Certificate) bool { return cert != nil && time.Now().Before(cert.Leaf.NotAfter) }

func same(a, b *tls.Certificate) bool { return a == b || a != nil && b != nil && a.Leaf.Equal(b.Leaf) }

// lastPart returns when the last nth of a certificate's lifetime begins, or the zero time if cert is nil.
func lastPart(cert *tls.Certificate, nth time.Duration) time.Time {
	if cert == nil {
		return time.Time{}
	}
	return cert.Leaf.NotAfter.Add(-cert.Leaf.NotAfter.Sub(cert.Leaf.NotBefore) / nth)
}
