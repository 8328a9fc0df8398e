package certificates

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/caddyserver/certmagic"

	"github.com/meshd/meshd/meshd/routing"
)

// internalAuthority is the swarm's own CA, for host names that no public CA can validate. Its key is in the shared storage, so
// all nodes issue certificates from the same root. It implements certmagic.Issuer.
type internalAuthority struct{ storage certmagic.Storage }

const (
	rootFile = "authority/root.pem" // certificate and key
	rootLock = "authority"
	rootLife = 10 * 365 * 24 * time.Hour
	// leafLife is short, since certificates are not revoked. They are renewed after two thirds of it.
	leafLife = 30 * 24 * time.Hour
	// backdate is how long before its creation a certificate is valid, for clients whose clocks are behind.
	backdate = time.Hour
)

// IssuerKey implements certmagic.Issuer.
func (internalAuthority) IssuerKey() string { return routing.Internal }

// Issue implements certmagic.Issuer.
func (a internalAuthority) Issue(ctx context.Context, request *x509.CertificateRequest) (*certmagic.IssuedCertificate, error) {
	root, err := a.root(ctx)
	if err != nil {
		return nil, fmt.Errorf("the swarm's own authority: %w", err)
	}
	leaf := template("", leafLife)
	leaf.DNSNames, leaf.IPAddresses = request.DNSNames, request.IPAddresses
	leaf.KeyUsage, leaf.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	der, err := x509.CreateCertificate(rand.Reader, leaf, root.Leaf, request.PublicKey, root.PrivateKey)
	if err != nil {
		return nil, err
	}
	return &certmagic.IssuedCertificate{Certificate: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})}, nil
}

// root returns the authority's certificate with its key. The first call in a swarm creates them.
func (a internalAuthority) root(ctx context.Context) (*tls.Certificate, error) {
	text, err := a.storage.Load(ctx, rootFile)
	if errors.Is(err, fs.ErrNotExist) {
		if err := a.storage.Lock(ctx, rootLock); err != nil {
			return nil, err
		}
		defer a.storage.Unlock(context.WithoutCancel(ctx), rootLock) //nolint:errcheck // the lock ends by itself
		if text, err = a.storage.Load(ctx, rootFile); errors.Is(err, fs.ErrNotExist) {
			if text, err = newRoot(); err == nil {
				err = a.storage.Store(ctx, rootFile, text)
			}
		}
	}
	if err != nil {
		return nil, err
	}
	root, err := tls.X509KeyPair(text, text)
	return &root, err
}

func newRoot() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	root := template("meshd swarm", rootLife)
	root.IsCA, root.BasicConstraintsValid, root.KeyUsage = true, true, x509.KeyUsageCertSign
	der, err := x509.CreateCertificate(rand.Reader, root, root, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})...), nil
}

// template returns a certificate that is valid from now on. Its serial number is random.
func template(name string, life time.Duration) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-backdate), NotAfter: time.Now().Add(life)}
}

// rootPEM returns the certificate that clients have to trust, or "" if there is none yet.
func (a internalAuthority) rootPEM(ctx context.Context) string {
	text, err := a.storage.Load(ctx, rootFile)
	if err != nil {
		return ""
	}
	block, _ := pem.Decode(text) // the certificate comes first
	if block == nil {
		return ""
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})) // drop PEM headers: any node can write arbitrary text there
}

// signed reports whether the current root has signed a certificate.
func (a internalAuthority) signed(ctx context.Context, leaf *x509.Certificate) bool {
	block, _ := pem.Decode([]byte(a.rootPEM(ctx)))
	if block == nil {
		return false
	}
	root, err := x509.ParseCertificate(block.Bytes)
	return err == nil && leaf.CheckSignatureFrom(root) == nil
}
