package certificates

import (
	"context"
	"crypto/x509"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/web"
)

// issuance is a method of obtaining certificates: a CA and a challenge type. Its configs differ only in how they handle a missing or
// expiring certificate.
type issuance struct {
	order  *certmagic.Config // tries once
	renew  *certmagic.Config // for the node that renews
	follow *certmagic.Config // for the other nodes, which load the renewed certificate from the storage
	issuer *certmagic.ACMEIssuer
}

// lateRenewal is the remaining fraction of a certificate's lifetime at which the other nodes check for a missed renewal. It is
// certmagic's built-in minimum, which no setting can lower.
const lateRenewal = 1.0 / 50

func (p *Provider) newIssuance(w Want, dns *DNS) *issuance {
	template := certmagic.ACMEIssuer{
		CA: w.ACME.Directory, Email: w.ACME.Email, Agreed: true, AltHTTPPort: w.HTTPPort, AltTLSALPNPort: w.HTTPSPort, Logger: p.logger,
	}
	if template.CA == "" {
		template.CA = certmagic.LetsEncryptProductionCA
	}
	if dns != nil {
		template.DNS01Solver = dns.solver()
	}
	if len(w.ACME.Roots) > 0 {
		template.TrustedRoots = x509.NewCertPool()
		template.TrustedRoots.AppendCertsFromPEM(w.ACME.Roots) // validated by the API; an empty pool trusts no ACME server
	}
	common := certmagic.Config{
		Storage: p.storage, Logger: p.logger, OnEvent: p.event, ShouldEmitFunc: isOrderEvent,
		DisableStorageCheck: true, // the check would write and delete 10 KB before each order
	}
	out := &issuance{order: certmagic.New(p.cache, common), renew: certmagic.New(p.cache, common)}
	common.DisableARI, common.RenewalWindowRatio = true, lateRenewal
	out.follow = certmagic.New(p.cache, common)
	out.issuer = certmagic.NewACMEIssuer(out.renew, template)
	issuers := []certmagic.Issuer{out.issuer}
	out.order.Issuers = []certmagic.Issuer{once{out.issuer}}
	if w.ACME.Directory == web.Internal {
		issuers = []certmagic.Issuer{internalAuthority{p.storage}}
		out.order.Issuers = issuers
	}
	out.renew.Issuers, out.follow.Issuers = issuers, issuers
	return out
}

// configOf returns the config that certmagic uses to maintain a certificate.
func (p *Provider) configOf(cert certmagic.Certificate) (*certmagic.Config, error) {
	s := p.state.Load()
	w := s.issuances[nil]
	if n := s.names[cert.Names[0]]; n != nil {
		w = n.issuance
	}
	if p.holdsOrderLock() {
		return w.renew, nil
	}
	return w.follow, nil
}

// once makes certmagic try an order only once. Its built-in backoff would restart on each node that takes over.
type once struct{ *certmagic.ACMEIssuer }

// failuresKey is the context key for the number of earlier failures, an *int.
type failuresKey struct{}

// Issue implements certmagic.Issuer. After a failure, certmagic first tries the Let's Encrypt staging CA, which has higher rate
// limits.
func (o once) Issue(ctx context.Context, request *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	cert, err := o.ACMEIssuer.Issue(context.WithValue(ctx, certmagic.AttemptsCtxKey, ctx.Value(failuresKey{})), request)
	if err != nil {
		return nil, certmagic.ErrNoRetry{Err: err}
	}
	return cert, nil
}
