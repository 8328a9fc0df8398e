package dashboard

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/meshd/meshd/internal/durable"
)

const (
	// ownValidity is the lifetime of the self-signed certificate. It is the maximum that Apple's browsers accept.
	ownValidity = 825 * 24 * time.Hour
	// renewBefore is the remaining lifetime below which the certificate is replaced at startup.
	renewBefore = 90 * 24 * time.Hour
)

// fileCertificate returns a TLS configuration that loads a certificate and its key from PEM files. It rereads them for each
// connection, so that a renewal takes effect immediately.
func fileCertificate(cert, key string) (*tls.Config, error) {
	read := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(cert, key)
		return &pair, err
	}
	if _, err := read(nil); err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", cert, key, err)
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: read}, nil
}

// OwnCertificate returns a TLS configuration with a self-signed certificate, and its SHA-256 fingerprint as browsers show it. The
// certificate is stored at path, so that users have to accept it only once.
func OwnCertificate(path string) (*tls.Config, string, error) {
	pair, err := tls.LoadX509KeyPair(path, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, "", fmt.Errorf("the dashboard's own certificate: %w; remove the file to get a new one", err)
	}
	if err != nil || time.Until(pair.Leaf.NotAfter) < renewBefore {
		if pair, err = createCertificate(path); err != nil {
			return nil, "", fmt.Errorf("create a certificate: %w", err)
		}
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}, fingerprint(pair.Leaf), nil
}

func createCertificate(path string) (tls.Certificate, error) {
	host, err := os.Hostname()
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	now := time.Now()
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Dashboard on " + host},
		DNSNames:  []string{host, "localhost"},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(ownValidity),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	var text bytes.Buffer
	_ = pem.Encode(&text, &pem.Block{Type: "CERTIFICATE", Bytes: der}) // writing to a buffer cannot fail
	_ = pem.Encode(&text, &pem.Block{Type: "PRIVATE KEY", Bytes: private})
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return tls.Certificate{}, err
	}
	if err := durable.WriteFile(path, text.Bytes()); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(text.Bytes(), text.Bytes())
}

// fingerprint returns a certificate's SHA-256 fingerprint, such as "0A:1B:...".
func fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return strings.ReplaceAll(fmt.Sprintf("% X", sum[:]), " ", ":")
}
