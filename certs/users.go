package certs

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"time"
)

// SignClient issues a certificate that no server can use, for the public key of a request.
func (c *CA) SignClient(csrPEM []byte, subject pkix.Name, until time.Time) ([]byte, error) {
	return c.signLeaf(csrPEM, &x509.Certificate{Subject: subject, NotAfter: until}, x509.ExtKeyUsageClientAuth)
}

// NewServer returns a new key with a certificate for host names and addresses.
func (c *CA) NewServer(hosts []string, until time.Time) (tls.Certificate, error) {
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "meshd"}, NotAfter: until}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	key, csr, err := NewRequest()
	if err != nil {
		return tls.Certificate{}, err
	}
	cert, err := c.signLeaf(csr, template, x509.ExtKeyUsageServerAuth)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(append(cert, c.CertPEM()...), key) // a client may know only the fingerprint of the CA
}

func (c *CA) signLeaf(csrPEM []byte, t *x509.Certificate, usage x509.ExtKeyUsage) ([]byte, error) {
	req, err := parseRequest(csrPEM)
	if err != nil {
		return nil, err
	}
	t.NotBefore, t.BasicConstraintsValid = time.Now().Add(-clockSkew), true
	t.KeyUsage, t.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{usage}
	der, err := x509.CreateCertificate(rand.Reader, t, c.cert, req.PublicKey, c.key)
	if err != nil {
		return nil, fmt.Errorf("certs: sign certificate of %s: %w", t.Subject.CommonName, err)
	}
	return encodeCert(der), nil
}
