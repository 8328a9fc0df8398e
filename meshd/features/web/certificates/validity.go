package certificates

import (
	"cmp"

	"github.com/meshd/meshd/meshd/routing"
)

// Validity returns the validity of the certificate for a route's host, even if it has expired, or zero if there is none.
func (p *Provider) Validity(host string) routing.Validity {
	s := p.state.Load()
	cert := cmp.Or(Find(s.Own, host), s.ordered(host))
	if cert == nil {
		return routing.Validity{}
	}
	return routing.Validity{NotBefore: cert.Leaf.NotBefore, NotAfter: cert.Leaf.NotAfter}
}

// Failure returns why the last order for a route's host has failed, or "".
func (p *Provider) Failure(host string) string {
	if n := p.state.Load().names[host]; n != nil {
		if f := cmp.Or(p.leftToWildcard(n), n).failure.Load(); f != nil {
			return f.Text
		}
	}
	return ""
}
