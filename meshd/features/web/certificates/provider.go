// Package certificates provides the TLS certificates of the HTTP proxy. A certificate comes from a secret of the service, from an ACME CA
// such as Let's Encrypt, or from the cluster's own CA.
//
// [Provider.Set] says which certificates the services need, and [Provider.Get] selects one for each TLS connection. Nodes share the ordered
// certificates and the challenge responses through package storage.
//
// One loop per host name decides when to order, and the library certmagic only carries out single orders. certmagic's own renewal does not
// suit a cluster, because it keeps its backoff in one process, and knows a certificate only by its first name.
//
// An external account binding is used only to register the ACME account, so a new key does not change an existing account.
package certificates

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3"
	"go.uber.org/zap"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
)

// Provider chooses certificates. It is safe for concurrent use.
type Provider struct {
	storage  certmagic.Storage
	logger   *zap.Logger
	cache    *certmagic.Cache // empty, but certmagic needs one
	internal *issuance        // by the swarm's own CA
	fallback tls.Certificate  // self-signed
	slots    chan struct{}    // limits concurrent orders
	pauses   []time.Duration  // backoff schedule for failed orders

	adviceInterval          time.Duration
	withPorts, withoutPorts turn                   // for orderLock and portlessLock
	portHolder              atomic.Pointer[string] // nil until it is known
	portsChanged            chan struct{}
	stop                    context.CancelFunc

	mu    sync.Mutex // held while state changes
	state atomic.Pointer[state]
}

// Want describes the certificates that services need.
type Want struct {
	ACME routing.ACME
	// Binding is the content of the secret that ACME.Binding names.
	Binding []byte
	// HTTPPort and HTTPSPort are the ports on which ACME challenges arrive.
	HTTPPort, HTTPSPort int
	// Order lists the host names and wildcards to order certificates for. A nil value selects the HTTP-01 and TLS-ALPN-01
	// challenges instead of DNS-01.
	Order map[string]*DNS
	// Own holds the user-supplied certificates, by host name or wildcard.
	Own map[string]*Own
}

// settings returns w without its host names, and with nil for empty data.
func (w Want) settings() Want {
	w.Order, w.Own = nil, nil
	w.Binding, w.ACME.Roots = append([]byte(nil), w.Binding...), append([]byte(nil), w.ACME.Roots...)
	return w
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
	loading  sync.Mutex                      // held while cert is replaced
	cert     atomic.Pointer[tls.Certificate] // may have expired
	changed  chan struct{}                   // signaled when there may be something to do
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
	p.adviceInterval, p.portsChanged = adviceInterval, make(chan struct{}, 1)
	p.internal = &issuance{issuer: internalAuthority{storage}, turn: &p.withoutPorts}
	p.cache = certmagic.NewCache(certmagic.CacheOptions{
		GetConfigForCert: func(certmagic.Certificate) (*certmagic.Config, error) { return nil, errors.ErrUnsupported }, Logger: p.logger,
	})
	p.cache.Stop()
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	go p.followPorts(ctx)
	go p.compete(ctx, portlessLock, &p.withoutPorts)
	if s, ok := storage.(sharedStorage); ok {
		go p.followStorage(ctx, s)
	}
	return p, nil
}

// Set replaces the set of wanted certificates. It orders missing ones and drops those that are no longer wanted.
func (p *Provider) Set(w Want) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before, next := p.state.Load(), &state{Want: w, issuances: map[*DNS]*issuance{}, names: map[string]*name{}}
	if w.ACME.Directory == routing.Off {
		next.Order = nil
	}
	p.fillIssuances(next, before)
	var orders []func()
	for text, dns := range next.Order {
		n, by := before.names[text], next.issuances[dns]
		if IsInternal(w.ACME, text) {
			by = p.internal
		}
		if n == nil || n.issuance != by {
			ctx, cancel := context.WithCancel(context.Background())
			n = &name{text: text, issuance: by, cancel: cancel, changed: make(chan struct{}, 1)}
			n.cert.Store(before.ordered(text)) // keep serving the old certificate until there is a new one
			orders = append(orders, func() { p.maintain(ctx, n) })
		} else if before.names[covering(text)] != nil {
			if _, still := next.Order[covering(text)]; !still {
				orders = append(orders, func() { tick.Wake(n.changed) })
			}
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
	}
}

// fillIssuances fills next.issuances. It reuses the entries of before if the ACME settings are unchanged.
func (p *Provider) fillIssuances(next, before *state) {
	same := reflect.DeepEqual(before.settings(), next.settings())
	used := append(slices.Collect(maps.Values(next.Order)), nil) // the nil entry also solves challenges for other nodes' orders
	for _, dns := range used {
		if same {
			next.issuances[dns] = before.issuances[dns]
		}
		if next.issuances[dns] == nil {
			next.issuances[dns] = p.newIssuance(next.settings(), dns)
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
		if n.isReady() {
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
	return valid(s.ordered(host))
}

// Trusted reports whether a host name has a certificate that its clients can be expected to trust. That is not so for a private name
// that got one from the swarm's own CA although the user did not choose that CA.
func (p *Provider) Trusted(host string) bool {
	s := p.state.Load()
	n := cmp.Or(s.names[host], s.names[route.Wildcard(host)])
	return Find(s.Own, host) != nil || valid(s.ordered(host)) && (n.issuance != p.internal || s.ACME.Directory == routing.Internal)
}

// ordered returns the ordered certificate for a host name, which may have expired, or nil.
func (s *state) ordered(host string) *tls.Certificate {
	n := s.names[host]
	if !n.isReady() {
		if w := s.names[route.Wildcard(host)]; n == nil || w.isReady() {
			n = w
		}
	}
	if n == nil {
		return nil
	}
	return n.cert.Load()
}

func (n *name) isReady() bool { return n != nil && valid(n.cert.Load()) }

// Describe returns the state of the certificate for a route's host, and its problem, if any.
func (p *Provider) Describe(host string) (routing.Certificate, string) {
	s := p.state.Load()
	n := s.names[host]
	switch {
	case Find(s.Own, host) != nil:
		return routing.CertificateOwn, ""
	case n == nil && p.Ready(host):
		return routing.CertificateReady, ""
	case n == nil:
		return routing.CertificateNone, ""
	}
	problem := ""
	orders := cmp.Or(p.leftToWildcard(n), n)
	if f := orders.failure.Load(); f != nil {
		problem = p.explain(orders, f)
	}
	if obstacle := p.blockerFor(orders); obstacle != "" && time.Now().After(lastPart(n.cert.Load(), 3)) {
		problem = strings.TrimSuffix(obstacle+"; "+problem, "; ")
	}
	if n.isReady() {
		return routing.CertificateReady, problem
	}
	if s, ok := p.storage.(sharedStorage); ok && problem == "" && s.Err() != nil {
		problem = s.Err().Error()
	}
	return routing.CertificateOrdered, problem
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
		return direct.config.GetCertificate(hello)
	}
	host := strings.ToLower(strings.TrimSuffix(hello.ServerName, "."))
	return cmp.Or(Find(s.Own, host), s.ordered(host), &p.fallback), nil
}

// ServeChallenge responds to an ACME HTTP-01 challenge. It returns false for all other requests.
func (p *Provider) ServeChallenge(w http.ResponseWriter, r *http.Request) bool {
	direct := p.state.Load().issuances[nil]
	return direct != nil && direct.acme.HandleHTTPChallenge(w, r)
}

// Root returns the PEM certificate of the swarm's own CA, which clients have to trust, or "" if there is none.
func (p *Provider) Root(ctx context.Context) string {
	s := p.state.Load()
	used := s.ACME.Directory == routing.Internal
	for _, n := range s.names {
		used = used || n.issuance == p.internal
	}
	if !used {
		return ""
	}
	return internalAuthority{p.storage}.rootPEM(ctx)
}
