package certs

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// maxChain limits the number of certificates that a peer may present. The longest chains of
// external CAs have about ten.
const maxChain = 16

// VerifyChain verifies the first certificate of a chain against the roots, with the others as
// intermediates.
//
// Any client can present certificates. Package crypto/x509 would check up to 100 signatures with keys of an
// attacker's choice, which takes a tenth of a second of CPU time. So it only gets the intermediates that chain
// to a root.
func VerifyChain(roots, chain []*x509.Certificate, now time.Time, usages ...x509.ExtKeyUsage) error {
	if len(chain) > maxChain {
		return fmt.Errorf("certs: a chain of %d certificates is too long, at most %d are allowed", len(chain), maxChain)
	}
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: usages}
	for _, c := range roots {
		o.Roots.AddCert(c)
	}
	for _, c := range issuedBelow(roots, chain[1:]) {
		o.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(o)
	return err
}

// issuedBelow returns the CA certificates that lead to one of the roots. It checks signatures from
// the roots down, and so only with keys that belong to the CA.
func issuedBelow(roots, certs []*x509.Certificate) []*x509.Certificate {
	trusted, left := slices.Clone(roots), slices.Clone(certs)
	for i := 0; i < len(trusted); i++ {
		issuer := trusted[i]
		left = slices.DeleteFunc(left, func(c *x509.Certificate) bool {
			switch {
			case slices.ContainsFunc(trusted, c.Equal):
				return true
			case !c.IsCA || !bytes.Equal(c.RawIssuer, issuer.RawSubject) || c.CheckSignatureFrom(issuer) != nil:
				return false
			}
			trusted = append(trusted, c)
			return true
		})
	}
	return trusted[len(roots):]
}
