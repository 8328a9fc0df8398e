package certificates

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"path"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"
)

// issuance is a method of obtaining certificates: a CA and a challenge type.
type issuance struct {
	issuer certmagic.Issuer
	turn   *turn // of the node that orders
	// The other fields are empty for the swarm's own CA.
	config   *certmagic.Config     // answers TLS-ALPN-01 challenges
	acme     *certmagic.ACMEIssuer // the same as issuer
	staging  *certmagic.ACMEIssuer // nil if the CA has no staging environment
	settings string                // a hash of the settings that can make an order fail
}

func (p *Provider) newIssuance(w Want, dns *DNS) *issuance {
	template := certmagic.ACMEIssuer{
		CA: w.ACME.Directory, Email: w.ACME.Email, Agreed: true, AltHTTPPort: w.HTTPPort, AltTLSALPNPort: w.HTTPSPort, Logger: p.logger,
	}
	template.CA = cmp.Or(template.CA, certmagic.LetsEncryptProductionCA)
	out := &issuance{turn: &p.withPorts, config: p.newConfig(p.storage)}
	settings := fmt.Append(nil, w.ACME, w.Binding)
	if dns != nil {
		template.DNS01Solver = dns.solver(p.storage)
		out.turn, settings = &p.withoutPorts, append(settings, dns.text...)
	}
	bindAccount(&template, w)
	if len(w.ACME.Roots) > 0 {
		template.TrustedRoots = x509.NewCertPool()
		template.TrustedRoots.AppendCertsFromPEM(w.ACME.Roots) // validated by the API; an empty pool trusts no ACME server
	}
	out.settings = fmt.Sprintf("%x", sha256.Sum256(settings))
	out.acme = certmagic.NewACMEIssuer(out.config, template)
	out.issuer, out.config.Issuers = out.acme, []certmagic.Issuer{out.acme}
	if template.CA = out.acme.TestCA; template.CA != "" {
		out.staging = certmagic.NewACMEIssuer(p.newConfig(stagingStorage{p.storage, out.acme.IssuerKey()}), template)
	}
	return out
}

func (p *Provider) newConfig(storage certmagic.Storage) *certmagic.Config {
	// The check would write and delete 10 KB before each order.
	return certmagic.New(p.cache, certmagic.Config{Storage: storage, Logger: p.logger, DisableStorageCheck: true})
}

// issue makes one attempt to get and store a certificate. It calls begin when no other node can order for the name, and stops if
// that fails. With replaces, the order names the previous certificate (RFC 9773), which exempts it from rate limits.
func (p *Provider) issue(ctx context.Context, n *name, replaces bool, begin func(context.Context) error) error {
	// certmagic retries until its context ends. Its backoff would restart on each node that takes over.
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	cfg := p.newConfig(p.storage)
	cfg.Issuers, cfg.DisableARI = []certmagic.Issuer{n.issuance.issuer}, !replaces
	cfg.OnEvent = func(ctx context.Context, event string, data map[string]any) error {
		switch event {
		case "cert_obtaining":
			if err := begin(ctx); err != nil {
				fail(err)
			}
		case "cert_failed":
			cause, _ := data["error"].(error)
			fail(cause)
		}
		return ctx.Err()
	}
	if err := cfg.RenewCertAsync(ctx, n.text, true); err != nil { // orders it if there is none
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// rehearse orders a certificate from the staging CA, which allows many more failures, and discards it. It returns an error only if
// a challenge fails, so that an outage of the staging CA delays no certificate.
func (i *issuance) rehearse(ctx context.Context, host string) error {
	if i.staging == nil {
		return nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	request, err := acmez.NewCSR(key, []string{host})
	if err != nil {
		return err
	}
	_, err = i.staging.Issue(ctx, request)
	// A CAA record may allow only the production account.
	if problem, ok := errors.AsType[acme.Problem](err); ok && ofChallenge(problem) && problem.Type != acme.ProblemTypeCAA {
		return err
	}
	return nil
}

// ofChallenge reports whether a problem is the result of a challenge.
func ofChallenge(problem acme.Problem) bool {
	_, ok := problem.Resource.(acme.Authorization)
	return ok
}

// stagingStorage stores the challenges of a staging CA with those of the production CA, which is where other nodes look.
type stagingStorage struct {
	certmagic.Storage
	production string // its issuer key
}

func (s stagingStorage) redirect(key string) string {
	const challenges = "challenge_tokens"
	if path.Base(path.Dir(key)) != challenges {
		return key
	}
	return path.Join("acme", certmagic.StorageKeys.Safe(s.production), challenges, path.Base(key))
}

// Store implements certmagic.Storage.
func (s stagingStorage) Store(ctx context.Context, key string, value []byte) error {
	return s.Storage.Store(ctx, s.redirect(key), value)
}

// Delete implements certmagic.Storage.
func (s stagingStorage) Delete(ctx context.Context, key string) error {
	return s.Storage.Delete(ctx, s.redirect(key))
}
