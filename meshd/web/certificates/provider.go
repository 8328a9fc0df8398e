// Package certificates selects the certificate for each TLS connection: either one that a service supplies, or one ordered
// through ACME. Nodes share ordered certificates and challenge responses through a common storage.
//
// This package is internal to meshd. Other modules should not import it.
package certificates

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3"
	"go.uber.org/zap"

	"github.com/meshd/meshd/meshd/web"
	"github.com/meshd/meshd/meshd/web/route"
)

// renewalInterval is how often certificates are checked for renewal. A failed renewal is retried at the same interval, and Let's
// Encrypt allows five failures per name per hour.
const renewalInterval = 15 * time.Minute

// Provider chooses certificates. It is safe for concurrent use.
type Provider struct {
	storage  certmagic.Storage
	logger   *zap.Logger
	cache    *certmagic.Cache
	fallback tls.Certificate // self-signed
	slots    chan struct{}   // limits concurrent orders
	pauses   []time.Duration // backoff schedule for failed orders
	// orderLock is closed while this node holds the order lock. It is nil if the storage is not shared.
	orderLock atomic.Pointer[chan struct{}]
	stop      context.CancelFunc

	mu    sync.Mutex // held while state changes
	state atomic.Pointer[state]
}

// Want describes the certificates that services need.
type Want struct {
	ACME web.ACME
	// HTTPPort and HTTPSPort are the ports on which ACME challenges arrive.
	HTTPPort, HTTPSPort int
	// Order lists the host names and wildcards to order certificates for. A nil value selects the HTTP-01 and TLS-ALPN-01
	// challenges instead of DNS-01.
	Order map[string]*DNS
	// Own holds the user-supplied certificates, by host name or wildcard.
	Own map[string]*Own
}

// state is a Want together with its issuers and orders. It is immutable.
type state struct {
	Want
	issuances map[*DNS]*issuance
	names     map[string]*name
}

// name is a host name or wildcard for which a certificate is ordered and renewed.
type name struct {
	text     string
	issuance *issuance
	cancel   context.CancelFunc
	ready    atomic.Bool
	stored   chan struct{} // signaled when any node stores a file for this name
	failure  atomic.Pointer[failure]
}

// New returns a Provider without certificates.
func New(storage certmagic.Storage, logger *slog.Logger) (*Provider, error) {
	fallback, err := selfSigned()
	if err != nil {
		return nil, err
	}
	p := &Provider{storage: storage, logger: zap.New(forwardLog{logger}), slots: make(chan struct{}, maxOrders), pauses: retryPauses(), fallback: fallback}
	p.state.Store(&state{})
	p.cache = certmagic.NewCache(certmagic.CacheOptions{GetConfigForCert: p.configOf, RenewCheckInterval: renewalInterval, Logger: p.logger})
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	if s, ok := storage.(sharedStorage); ok {
		p.share(ctx, s)
	}
	return p, nil
}

// Set replaces the set of wanted certificates. It orders missing ones and drops those that are no longer wanted.
func (p *Provider) Set(w Want) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, next := p.state.Load(), &state{Want: w, issuances: map[*DNS]*issuance{}, names: map[string]*name{}}
	if w.ACME.Directory == web.Off {
		next.Order = nil
	}
	p.fillIssuances(next, before)
	var orders []func()
	for text, dns := range next.Order {
		n := before.names[text]
		if n == nil || n.issuance != next.issuances[dns] {
			ready := n != nil && n.ready.Load() // keep serving the old certificate until there is a new one
			ctx, cancel := context.WithCancel(context.Background())
			n = &name{text: text, issuance: next.issuances[dns], cancel: cancel, stored: make(chan struct{}, 1)}
			n.ready.Store(ready)
			orders = append(orders, func() { p.obtain(ctx, n) })
		}
		next.names[text] = n
	}
	p.state.Store(next)
	for _, obtain := range orders {
		go obtain()
	}
	for text, n := range before.names {
		if next.names[text] != n {
			n.cancel()
		}
		if next.names[text] == nil {
			p.cache.RemoveManaged([]certmagic.SubjectIssuer{{Subject: text}})
		}
	}
}

// fillIssuances fills next.issuances. It reuses the entries of before if the ACME settings are unchanged.
func (p *Provider) fillIssuances(next, before *state) {
	same := before.ACME.Directory == next.ACME.Directory && before.ACME.Email == next.ACME.Email && bytes.Equal(before.ACME.Roots, next.ACME.Roots) &&
		before.HTTPPort == next.HTTPPort && before.HTTPSPort == next.HTTPSPort
	used := append(slices.Collect(maps.Values(next.Order)), nil) // the nil entry also solves challenges for other nodes' orders
	for _, dns := range used {
		if same {
			next.issuances[dns] = before.issuances[dns]
		}
		if next.issuances[dns] == nil {
			next.issuances[dns] = p.newIssuance(next.Want, dns)
		}
	}
}

// Stop cancels all orders. Loaded certificates stay in use.
func (p *Provider) Stop() {
	p.stop()
	for _, n := range p.state.Load().names {
		n.cancel()
	}
}

// Ordered returns the names whose ordered certificates are loaded.
func (p *Provider) Ordered() []string {
	var names []string
	for text, n := range p.state.Load().names {
		if n.ready.Load() {
			names = append(names, text)
		}
	}
	return names
}

// loadTick is the polling interval of Await.
const loadTick = 5 * time.Millisecond

// Await waits until the certificates for the given names are loaded, or until ctx is done.
func (p *Provider) Await(ctx context.Context, names []string) {
	tick := time.NewTicker(loadTick)
	defer tick.Stop()
	for slices.ContainsFunc(names, func(text string) bool { return !p.Ready(text) }) {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Ready reports whether there is a certificate for a host name.
func (p *Provider) Ready(host string) bool {
	s := p.state.Load()
	if Find(s.Own, host) != nil {
		return true
	}
	return s.names[host].isReady() || s.names[route.Wildcard(host)].isReady()
}

func (n *name) isReady() bool { return n != nil && n.ready.Load() }

// Describe returns the state of the certificate for a route's host, and its problem, if any.
func (p *Provider) Describe(host string) (web.Certificate, string) {
	s := p.state.Load()
	n := s.names[host]
	switch {
	case Find(s.Own, host) != nil:
		return web.CertificateOwn, ""
	case n == nil && p.Ready(host):
		return web.CertificateReady, ""
	case n == nil:
		return web.CertificateNone, ""
	}
	problem := ""
	if f := n.failure.Load(); f != nil {
		problem = p.explain(f)
	}
	if n.ready.Load() {
		return web.CertificateReady, problem
	}
	if s, ok := p.storage.(sharedStorage); ok && problem == "" && s.Err() != nil {
		problem = s.Err().Error()
	}
	return web.CertificateOrdered, problem
}

// Get implements tls.Config.GetCertificate. For a name without a certificate it returns a self-signed one, so that an error page
// can explain what is missing.
func (p *Provider) Get(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	s := p.state.Load()
	direct := s.issuances[nil]
	if len(hello.SupportedProtos) == 1 && hello.SupportedProtos[0] == acmez.ACMETLS1Protocol {
		if direct == nil {
			return nil, errors.New("no certificates are ordered here")
		}
		return direct.renew.GetCertificate(hello)
	}
	if own := Find(s.Own, strings.ToLower(strings.TrimSuffix(hello.ServerName, "."))); own != nil {
		return own, nil
	}
	if direct != nil && hello.ServerName != "" {
		if cert, err := direct.renew.GetCertificate(hello); err == nil {
			return cert, nil
		}
	}
	return &p.fallback, nil
}

// ServeChallenge responds to an ACME HTTP-01 challenge. It returns false for all other requests.
func (p *Provider) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	direct := p.state.Load().issuances[nil]
	return direct != nil && direct.issuer.HandleHTTPChallenge(w, r)
}

// Root returns the PEM certificate of the swarm's own CA, which clients have to trust, or "" if there is none.
func (p *Provider) Root(ctx context.Context) string {
	if p.state.Load().ACME.Directory != web.Internal {
		return ""
	}
	return internalAuthority{p.storage}.rootPEM(ctx)
}

// Answer is the former name of ServeChallenge.
//
// Deprecated: use ServeChallenge.
func (p *Provider) Answer(w http.ResponseWriter, r *http.Request) bool { return p.ServeChallenge(w, r) }
