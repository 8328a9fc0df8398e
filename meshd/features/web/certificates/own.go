package certificates

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"time"

	"github.com/meshd/meshd/meshd/routing/route"
)

// Own is a user-supplied certificate from a service's secret.
type Own struct {
	text []byte
	cert *tls.Certificate
	// Err is why the secret cannot be used.
	Err error
}

// ParseOwn parses the certificate in a secret. It returns earlier if the text is unchanged.
func ParseOwn(secret string, text []byte, earlier *Own) *Own {
	if earlier != nil && bytes.Equal(earlier.text, text) {
		return earlier
	}
	o := &Own{text: text}
	cert, err := tls.X509KeyPair(text, text)
	if err != nil {
		o.Err = fmt.Errorf("secret %s has to contain a certificate, its chain and its key as PEM: %w", secret, err)
		return o
	}
	o.cert = &cert
	return o
}

// IsFor reports whether the certificate is valid for a host name.
func (o *Own) IsFor(host string) bool { return o.cert.Leaf.VerifyHostname(host) == nil }

// Find returns the user-supplied certificate for a host name, or nil if there is none.
func Find(own map[string]*Own, host string) *tls.Certificate {
	if len(own) == 0 {
		return nil
	}
	o := own[host]
	if o == nil {
		o = own[route.Wildcard(host)]
	}
	if o == nil {
		return nil
	}
	return o.cert
}

// selfSigned returns an untrusted fallback certificate. It lets clients that ignore the warning see an error page.
func selfSigned() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	const text, days = "no certificate yet", 365
	template := x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: text}, DNSNames: []string{"invalid"},
		NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(0, 0, days),
	}
	der, err := x509.CreateCertificate(rand.Reader, &template, &template, &key.PublicKey, key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
