package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"
)

const (
	// DefaultLife is the default lifetime of node certificates, as in Swarm.
	DefaultLife = 90 * 24 * time.Hour
	// rootLifetime is the lifetime of the cluster's root certificate.
	rootLifetime = 20 * 365 * 24 * time.Hour
	// clockSkew is subtracted from the start of the validity period, for machines whose
	// clocks are slow.
	clockSkew = time.Hour
)

// CA is the cluster's certificate authority.
type CA struct {
	cert    *x509.Certificate
	key     crypto.Signer
	certPEM []byte
	keyPEM  []byte
}

// NewCA creates a self-signed root.
func NewCA() (*CA, error) { return NewNamedCA("swarm-ca") }

// NewNamedCA is like NewCA, with another common name.
func NewNamedCA(name string) (*CA, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("certs: generate root key: %w", err)
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(rootLifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLen:            1, // for its cross-signed successor
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("certs: sign root: %w", err)
	}
	keyPEM, err := encodeKey(key)
	if err != nil {
		return nil, err
	}
	return ParseCA(encodeCert(der), keyPEM)
}

// ParseCA parses a root certificate and its key. The key may be empty. Then the CA cannot
// sign.
func ParseCA(certPEM, keyPEM []byte) (*CA, error) {
	certs, err := parseCerts(certPEM)
	if err != nil {
		return nil, err
	}
	if !certs[0].IsCA {
		return nil, errors.New("certs: the root certificate is not a CA's certificate")
	}
	certPEM = encodeCert(certs[0].Raw)
	if len(keyPEM) == 0 {
		return &CA{cert: certs[0], certPEM: certPEM}, nil
	}
	key, err := parseRootKey(keyPEM)
	if err != nil {
		return nil, err
	}
	if public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(certs[0].PublicKey) {
		return nil, errors.New("certs: the root key does not belong to the root certificate")
	}
	return &CA{cert: certs[0], key: key, certPEM: certPEM, keyPEM: keyPEM}, nil
}

// HasKey reports whether this CA can sign.
func (c *CA) HasKey() bool { return c.key != nil }

// HasRSAKey reports whether this CA signs with RSA.
func (c *CA) HasRSAKey() bool { return c.HasKey() && c.cert.PublicKeyAlgorithm == x509.RSA }

// NotAfter returns when the root certificate expires.
func (c *CA) NotAfter() time.Time { return c.cert.NotAfter }

// CertPEM returns the root certificate.
func (c *CA) CertPEM() []byte { return c.certPEM }

// KeyPEM returns the root's key, which never leaves the managers.
func (c *CA) KeyPEM() []byte { return c.keyPEM }

// Issuer returns the root's subject and public key in DER, the format of swarm.TLSInfo.
func (c *CA) Issuer() (subject, publicKey []byte) {
	return c.cert.RawSubject, c.cert.RawSubjectPublicKeyInfo
}

// CrossSign signs the key of the next root, so that nodes that only know this root trust
// certificates of the next one.
func (c *CA) CrossSign(next *CA) ([]byte, error) {
	if c.cert.MaxPathLenZero {
		return nil, errors.New("certs: the current root certificate does not allow intermediate authorities (path length 0), so its successor cannot be cross-signed")
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	end := next.cert.NotAfter
	if c.cert.NotAfter.Before(end) {
		end = c.cert.NotAfter
	}
	template := &x509.Certificate{
		SerialNumber:          serial,
		RawSubject:            next.cert.RawSubject,
		SubjectKeyId:          next.cert.SubjectKeyId,
		NotBefore:             time.Now().Add(-clockSkew),
		NotAfter:              end,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true, // a node cannot become a CA
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.cert, next.cert.PublicKey, c.key)
	if err != nil {
		return nil, fmt.Errorf("certs: cross-sign the next root: %w", err)
	}
	return encodeCert(der), nil
}

// Sign issues a certificate for the public key of a request. All other contents come from
// id, not from the request. If life is zero, it is DefaultLife.
func (c *CA) Sign(csrPEM []byte, id Identity, life time.Duration) ([]byte, error) {
	return c.SignVersion(csrPEM, id, life, 0)
}

// SignVersion is like Sign, but adds the version of the stored node object from which the
// role was read. Zero adds no version.
func (c *CA) SignVersion(csrPEM []byte, id Identity, life time.Duration, version uint64) ([]byte, error) {
	req, err := parseRequest(csrPEM)
	if err != nil {
		return nil, err
	}
	if life <= 0 {
		life = DefaultLife
	}
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject: pkix.Name{
			CommonName:         id.NodeID,
			Organization:       []string{id.ClusterID},
			OrganizationalUnit: []string{string(id.Role)},
		},
		DNSNames:              []string{id.NodeID, string(id.Role)},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(life),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		BasicConstraintsValid: true,
	}
	if version > 0 {
		template.ExtraExtensions = []pkix.Extension{versionExtension(version)}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, c.cert, req.PublicKey, c.key)
	if err != nil {
		return nil, fmt.Errorf("certs: sign certificate of %s: %w", id.NodeID, err)
	}
	return encodeCert(der), nil
}

// NewRequest generates a node's key and a certificate request for it.
func NewRequest() (keyPEM, csrPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("certs: generate node key: %w", err)
	}
	if csrPEM, err = requestFor(key); err != nil {
		return nil, nil, err
	}
	keyPEM, err = encodeKey(key)
	return keyPEM, csrPEM, err
}

func requestFor(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	if err != nil {
		return nil, fmt.Errorf("certs: create certificate request: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: blockRequest, Bytes: der}), nil
}

// NodeID derives the ID of a new node from the public key in its first request. If the
// response to a join request is lost and the request is repeated, no second node is
// created.
func NodeID(csrPEM []byte) (string, error) {
	req, err := parseRequest(csrPEM)
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(req.RawSubjectPublicKeyInfo)
	return base36(sum[:16], 25), nil
}

func newSerial() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, fmt.Errorf("certs: generate serial number: %w", err)
	}
	return n, nil
}
