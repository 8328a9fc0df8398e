package login

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"time"
)

// maxVerified is how many verified certificates a route remembers.
const maxVerified = 4096

// ClientCA holds the authorities whose clients a route admits.
type ClientCA struct {
	text  []byte
	roots *x509.CertPool

	mu       sync.Mutex
	verified map[[sha256.Size]byte]time.Time // when the chain of each certificate expires
}

// ParseClientCA parses the authorities in a secret. It returns earlier if the text is unchanged.
func ParseClientCA(name string, text []byte, earlier *ClientCA) (*ClientCA, error) {
	if earlier != nil && bytes.Equal(earlier.text, text) {
		return earlier, nil
	}
	ca := &ClientCA{text: text, roots: x509.NewCertPool(), verified: map[[sha256.Size]byte]time.Time{}}
	if !ca.roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("secret %s has no PEM certificate", name)
	}
	return ca, nil
}

// Admits reports whether the certificates that a client sent lead to one of the authorities.
func (ca *ClientCA) Admits(sent []*x509.Certificate, now time.Time) bool {
	if len(sent) == 0 {
		return false
	}
	sum := sha256.Sum256(sent[0].Raw)
	ca.mu.Lock()
	end := ca.verified[sum]
	ca.mu.Unlock()
	if now.Before(end) {
		return true
	}
	options := x509.VerifyOptions{Roots: ca.roots, Intermediates: x509.NewCertPool(), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range sent[1:] {
		options.Intermediates.AddCert(c)
	}
	chains, err := sent[0].Verify(options)
	if err != nil {
		return false
	}
	ca.mu.Lock()
	defer ca.mu.Unlock()
	if len(ca.verified) >= maxVerified {
		clear(ca.verified)
	}
	ca.verified[sum] = slices.MinFunc(chains[0], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter
	return true
}

// Pool returns the authorities of one or more routes.
func Pool(all []*ClientCA) *x509.CertPool {
	pool := all[0].roots.Clone()
	for _, ca := range all[1:] {
		pool.AppendCertsFromPEM(ca.text)
	}
	return pool
}
