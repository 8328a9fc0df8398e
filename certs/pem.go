package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
)

const (
	blockCert    = "CERTIFICATE"
	blockKey     = "PRIVATE KEY"
	blockECKey   = "EC PRIVATE KEY" // as written by openssl
	blockRSAKey  = "RSA PRIVATE KEY"
	blockRequest = "CERTIFICATE REQUEST"
	// chainHeader marks the intermediate certificates in a node's file.
	chainHeader, chainValue = "Use", "chain"
	blockSealed             = "MESHD SEALED PRIVATE KEY"
)

const (
	// maxPEMSize limits the size of parsed texts. A certificate takes about 1 KiB.
	maxPEMSize = 64 << 10
	// maxRequestSize limits the size of certificate requests, which any client may send. A request takes 400 bytes.
	maxRequestSize = 4 << 10
	minRSABits     = 2048
)

func encodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: blockCert, Bytes: der})
}

func encodeKey(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("certs: encode key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: blockKey, Bytes: der}), nil
}

// splitCerts splits a node's file into the certificate with its intermediates, and the
// roots.
func splitCerts(text []byte) (chain, roots []byte) {
	for {
		var b *pem.Block
		if b, text = pem.Decode(text); b == nil {
			return chain, roots
		}
		switch {
		case b.Type != blockCert:
		case len(chain) == 0 || b.Headers[chainHeader] == chainValue:
			chain = append(chain, encodeCert(b.Bytes)...)
		default:
			roots = append(roots, encodeCert(b.Bytes)...)
		}
	}
}

// encodeChain encodes the certificate and its intermediates for splitCerts.
func encodeChain(certs [][]byte) []byte {
	var out []byte
	for _, der := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: blockCert, Headers: map[string]string{chainHeader: chainValue}, Bytes: der})...)
	}
	return out
}

// parseCerts parses all certificates of a PEM text. There must be at least one.
func parseCerts(text []byte) ([]*x509.Certificate, error) {
	if len(text) > maxPEMSize {
		return nil, errors.New("certs: certificate text is too long")
	}
	var out []*x509.Certificate
	for {
		var b *pem.Block
		if b, text = pem.Decode(text); b == nil {
			break
		}
		if b.Type != blockCert {
			continue
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certs: parse certificate: %w", err)
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, errors.New("certs: no certificate found")
	}
	return out, nil
}

// parseKey parses the key of a node.
func parseKey(text []byte) (*ecdsa.PrivateKey, error) {
	k, err := firstKey(text)
	if key, ok := k.(*ecdsa.PrivateKey); ok || err != nil {
		return key, err
	}
	return nil, fmt.Errorf("certs: key is %T, want ECDSA", k)
}

// parseRootKey accepts the same keys as Docker.
func parseRootKey(text []byte) (crypto.Signer, error) {
	k, err := firstKey(text)
	if err != nil {
		return nil, err
	}
	switch key := k.(type) {
	case *ecdsa.PrivateKey:
		return key, nil
	case *rsa.PrivateKey:
		if key.N.BitLen() >= minRSABits {
			return key, nil
		}
	}
	return nil, fmt.Errorf("certs: the root key must be ECDSA, or RSA with at least %d bits", minRSABits)
}

func firstKey(text []byte) (key any, err error) {
	for len(text) <= maxPEMSize {
		var b *pem.Block
		if b, text = pem.Decode(text); b == nil {
			break
		}
		switch b.Type {
		case blockECKey:
			key, err = x509.ParseECPrivateKey(b.Bytes)
		case blockRSAKey:
			key, err = x509.ParsePKCS1PrivateKey(b.Bytes)
		case blockKey:
			key, err = x509.ParsePKCS8PrivateKey(b.Bytes)
		default:
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("certs: parse key: %w", err)
		}
		return key, nil
	}
	return nil, errors.New("certs: no private key found")
}

// sealKey encrypts a private key with the vault's data key. If v is nil, it returns the key
// unchanged.
func sealKey(keyPEM []byte, v *Vault) ([]byte, error) {
	if v == nil {
		return keyPEM, nil
	}
	sealed, err := Seal(v.AEAD(), keyPEM, []byte(blockSealed))
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: blockSealed, Bytes: sealed}), nil
}

// openKey returns the private key in a node's file, and decrypts it if necessary.
func openKey(text []byte, v *Vault) ([]byte, error) {
	for rest := text; ; {
		var b *pem.Block
		if b, rest = pem.Decode(rest); b == nil {
			return nil, errors.New("certs: no private key found")
		}
		switch {
		case b.Type == blockKey:
			return pem.EncodeToMemory(b), nil
		case b.Type == blockSealed && v == nil:
			return nil, errors.New("certs: the private key is encrypted, but this manager's data key is missing")
		case b.Type == blockSealed:
			return Unseal(v.AEAD(), b.Bytes, []byte(blockSealed))
		}
	}
}

func parseRequest(text []byte) (*x509.CertificateRequest, error) {
	if len(text) > maxRequestSize {
		return nil, errors.New("certs: certificate request is too long")
	}
	b, _ := pem.Decode(text)
	if b == nil || b.Type != blockRequest {
		return nil, errors.New("certs: no certificate request found")
	}
	r, err := x509.ParseCertificateRequest(b.Bytes)
	if err != nil {
		return nil, fmt.Errorf("certs: parse certificate request: %w", err)
	}
	// Nodes only use ECDSA keys on this curve. Any client may send requests. Checking a signature would take seconds
	// with a huge RSA key, and 50 times as long as usual with a key on a larger curve.
	if key, ok := r.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("certs: certificate request for a key of type %T, want ECDSA on the curve P-256", r.PublicKey)
	}
	if err := r.CheckSignature(); err != nil {
		return nil, fmt.Errorf("certs: certificate request: %w", err)
	}
	return r, nil
}
