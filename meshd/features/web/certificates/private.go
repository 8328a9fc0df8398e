package certificates

import (
	"net/url"
	"slices"
	"strings"

	"github.com/meshd/meshd/internal/internet"
	"github.com/meshd/meshd/meshd/routing"
)

// IsInternal reports whether the certificate for a host name or wildcard comes from the swarm's own CA.
func IsInternal(ca routing.ACME, host string) bool {
	return ca.Directory == routing.Internal || IsPublic(ca) && isPrivate(host)
}

// IsPublic reports whether a CA is known to sign only public names. Any other one may be a company's own.
func IsPublic(ca routing.ACME) bool {
	u, err := url.Parse(ca.Directory)
	public := []string{".letsencrypt.org", ".zerossl.com", ".pki.goog", ".ssl.com", ".actalis.com"}
	return ca.Directory == "" || err == nil &&
		slices.ContainsFunc(public, func(domain string) bool { return strings.HasSuffix(u.Hostname(), domain) })
}

// isPrivate reports whether a host is an address, or a name outside of the public DNS.
func isPrivate(host string) bool { return internet.IsAddr(host) || internet.IsPrivateName(host) }
