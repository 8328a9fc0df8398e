package certificates

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/routing"
	"github.com/meshd/meshd/meshd/routing/route"
)

// Renew orders a certificate for a host name now, whatever the backoff says, and returns when this node serves it.
func (p *Provider) Renew(ctx context.Context, host string) ([]routing.Outcome, error) {
	s := p.state.Load()
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	if Find(s.Own, host) != nil {
		return nil, fmt.Errorf("the certificate for %q comes from a secret: give the service a new one", host)
	}
	n := s.names[host]
	if n == nil || p.leftToWildcard(n) != nil {
		n = s.names[route.Wildcard(host)]
	}
	if n == nil {
		return nil, fmt.Errorf("no certificate is ordered for %q: meshctl http ls shows the host names and their problems", host)
	}
	if obstacle := p.blockerFor(n); obstacle != "" {
		return nil, fmt.Errorf("%s; free them, or run the command on another node", obstacle)
	}
	old, err := p.load(ctx, n)
	if err != nil {
		return nil, err
	}
	out, err := p.replace(ctx, n, old)
	return []routing.Outcome{out}, err
}

// replace orders a certificate in place of old, and loads it.
func (p *Provider) replace(ctx context.Context, n *name, old *tls.Certificate) (routing.Outcome, error) {
	if err := p.order(ctx, n, old); err != nil {
		return routing.Outcome{}, fmt.Errorf("no new certificate for %s: %w", n.text, err)
	}
	cert, err := p.load(ctx, n)
	if err != nil {
		return routing.Outcome{}, err
	}
	if !valid(cert) || same(cert, old) {
		return routing.Outcome{}, fmt.Errorf("a certificate for %s was issued, but this node does not serve it yet", n.text)
	}
	return routing.Outcome{Host: n.text, Expires: cert.Leaf.NotAfter}, nil
}

// RotateRoot replaces the root of the swarm's own CA, and the certificates that it has signed.
func (p *Provider) RotateRoot(ctx context.Context) ([]routing.Outcome, error) {
	if !p.storage.Exists(ctx, rootFile) {
		return nil, errors.New("the swarm has no authority of its own yet")
	}
	root, err := newRoot()
	if err != nil {
		return nil, err
	}
	if err := p.storage.Store(ctx, rootFile, root); err != nil {
		return nil, err
	}
	var all []routing.Outcome
	names := p.state.Load().names
	for _, text := range slices.Sorted(maps.Keys(names)) { // wildcards come first, and spare the orders of their hosts
		if n := names[text]; n.issuance == p.internal {
			out, err := p.replace(ctx, n, nil)
			if err != nil {
				return nil, fmt.Errorf("the root was replaced, but not all certificates yet: %w", err)
			}
			all = append(all, out)
		}
	}
	return all, nil
}

// imported is the issuer key of imported certificates. Each is one file with its key, which certmagic removes after it has expired.
const imported = "imported"

func importKey(host string) string { return certmagic.StorageKeys.SiteCert(imported, host) }

// Import stores a certificate with its chain and key for each of its names. It serves them until it is due for renewal, when each
// host gets a certificate from the swarm's CA. Hosts need no route yet.
func (p *Provider) Import(ctx context.Context, text []byte) ([]routing.Outcome, error) {
	s := p.state.Load()
	if d := s.ACME.Directory; d == routing.Off || d == routing.Internal {
		return nil, fmt.Errorf("imported certificates are not used with --acme %s: choose the authority that will renew them", d)
	}
	if s.issuances[nil] == nil {
		return nil, errors.New("the proxy is starting: try again")
	}
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, err
	}
	var all []routing.Outcome
	for _, host := range cert.Leaf.DNSNames {
		out := routing.Outcome{Host: strings.ToLower(host), Expires: cert.Leaf.NotAfter}
		if out.Skipped, err = p.whyNotImport(ctx, s, out.Host, &cert); err == nil && out.Skipped == "" {
			err = p.storage.Store(ctx, importKey(host), text)
			if err == nil {
				err = p.remove(ctx, failureKey(host))
			}
			p.stored([]string{importKey(host)})
		}
		if err != nil {
			return nil, err
		}
		all = append(all, out)
	}
	return all, nil
}

// whyNotImport returns why a certificate is of no use for a host name, or "".
func (p *Provider) whyNotImport(ctx context.Context, s *state, host string, cert *tls.Certificate) (string, error) {
	switch {
	case !certmagic.SubjectQualifiesForCert(host) || certmagic.StorageKeys.Safe(host) != strings.Replace(host, "*", "wildcard_", 1):
		return "not a host name", nil
	case !valid(cert):
		return "expired", nil
	case time.Now().Before(cert.Leaf.NotBefore):
		return "not valid yet", nil
	case strings.HasPrefix(cert.Leaf.Issuer.CommonName, "(STAGING)"):
		return "from Let's Encrypt's staging authority, which no client trusts", nil
	case IsInternal(s.ACME, host):
		return "a private name, which the swarm's own authority signs", nil
	}
	if ordered, err := p.newest(ctx, s.issuances[nil].issuer.IssuerKey(), host); valid(ordered) || err != nil {
		return "the swarm has ordered one already", err
	}
	earlier, err := p.read(ctx, imported, host)
	if earlier != nil && earlier.Leaf.NotAfter.After(cert.Leaf.NotAfter) {
		return "one that lasts longer was imported", nil
	}
	return "", err
}
