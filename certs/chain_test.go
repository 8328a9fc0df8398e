package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"slices"
	"testing"
	"time"
)

// issue returns a certificate for a key. All have the same subject and issuer.
func issue(t *testing.T, key crypto.PublicKey, issuer *x509.Certificate, signer crypto.Signer, isCA bool) *x509.Certificate {
	t.Helper()
	serial, err := newSerial()
	must(t, err)
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: "swarm-ca"}, IsCA: isCA, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	if issuer == nil {
		issuer = template
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer, key, signer)
	must(t, err)
	c, err := x509.ParseCertificate(der)
	must(t, err)
	return c
}

func newTestKey(t *testing.T, curve elliptic.Curve) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	must(t, err)
	return key
}

// An attacker's certificates must not cost much more to check than those of a node, even if their keys are slow to verify.
func TestUntrustedChainIsCheapToReject(t *testing.T) {
	k := newKeeper(t, newCA(t), manager("m"), 0)
	slow := newTestKey(t, elliptic.P521())
	var chain []*x509.Certificate
	for range 60 {
		chain = append(chain, issue(t, newTestKey(t, elliptic.P521()).Public(), nil, slow, true))
	}
	fastest := func(do func()) time.Duration {
		var times []time.Duration
		for range 5 {
			began := time.Now()
			do()
			times = append(times, time.Since(began))
		}
		return slices.Min(times)
	}
	digest := make([]byte, 64)
	signature, err := ecdsa.SignASN1(rand.Reader, slow, digest)
	must(t, err)
	one := fastest(func() { ecdsa.VerifyASN1(&slow.PublicKey, digest, signature) })
	for _, length := range []int{maxChain, len(chain)} {
		took := fastest(func() {
			if _, err := k.Verify(chain[:length]); err == nil {
				t.Error("a stranger is accepted")
			}
		})
		if took > 5*one {
			t.Errorf("a chain of %d certificates takes %v, one signature %v", length, took, one)
		}
	}
}

func TestVerifyChain(t *testing.T) {
	keys := []*ecdsa.PrivateKey{newTestKey(t, elliptic.P256()), newTestKey(t, elliptic.P384()), newTestKey(t, elliptic.P256()), newTestKey(t, elliptic.P256())}
	root := issue(t, keys[0].Public(), nil, keys[0], true)
	upper := issue(t, keys[1].Public(), root, keys[0], true)
	lower := issue(t, keys[2].Public(), upper, keys[1], true)
	leaf := issue(t, keys[3].Public(), lower, keys[2], false)
	stranger := issue(t, keys[2].Public(), nil, keys[2], true)
	for name, test := range map[string]struct {
		chain []*x509.Certificate
		valid bool
	}{
		"in order":          {[]*x509.Certificate{leaf, lower, upper, root}, true},
		"in another order":  {[]*x509.Certificate{leaf, root, stranger, upper, lower, upper}, true},
		"incomplete":        {[]*x509.Certificate{leaf, lower, root}, false},
		"without authority": {[]*x509.Certificate{issue(t, keys[1].Public(), leaf, keys[3], false), leaf, lower, upper}, false},
	} {
		err := VerifyChain([]*x509.Certificate{root}, test.chain, time.Now(), x509.ExtKeyUsageAny)
		if unknown := (x509.UnknownAuthorityError{}); (err == nil) != test.valid || err != nil && !errors.As(err, &unknown) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
