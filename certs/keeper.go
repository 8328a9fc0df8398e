package certs

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// nodeFile contains the key, the certificate and the root, so that one rename replaces all
// three.
const nodeFile = "node.pem"

// Keeper holds a node's key, certificate and root, on disk and in memory. After a
// replacement, new connections with its TLS configurations use the new certificate.
type Keeper struct {
	mu      sync.Mutex // serializes Replace and Keep
	dir     string
	vault   *Vault // encrypts the private key, or nil for plain text
	current atomic.Pointer[credentials]
	blocked atomic.Pointer[func(nodeID string) bool]
	// previous is what Replace or Revert has replaced last, or nil. mu guards it.
	previous *credentials
	// anonymous is set during Anonymously.
	anonymous atomic.Bool
}

// credentials holds a node's key and certificates. It is immutable.
type credentials struct {
	generation uint64
	key        *ecdsa.PrivateKey
	keyPEM     []byte
	chain      [][]byte // the certificate and its intermediates
	issuer     *x509.Certificate
	id         Identity
	leaf       *x509.Certificate
	cert       tls.Certificate // the chain with the root, for clients that only know its digest
	rootPEM    []byte
	roots      []*x509.Certificate
	rootEnd    time.Time // when the last of the roots expires
}

// Load reads the files of Create or Replace. The error is fs.ErrNotExist if the node has no
// certificate. The vault decrypts the private key if it is encrypted. It may be nil on
// workers.
func Load(dir string, v *Vault) (*Keeper, error) {
	removeTemporary(dir, nodeFile)
	path := filepath.Join(dir, nodeFile)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("certs: read node certificate: %w", err)
	}
	k, err := decodeKeeper(text, dir, v)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return k, nil
}

// Import returns a Keeper for the result of Export. It has no directory, so it must not be changed or removed.
func Import(text []byte) (*Keeper, error) { return decodeKeeper(text, "", nil) }

// Export returns the key, the certificate and the root for another process of this node. The key is not encrypted.
func (k *Keeper) Export() []byte {
	h := k.current.Load()
	return h.encode(h.keyPEM)
}

func (h *credentials) encode(keyPEM []byte) []byte {
	return slices.Concat(keyPEM, encodeChain(h.chain), h.rootPEM)
}

func decodeKeeper(text []byte, dir string, v *Vault) (*Keeper, error) {
	keyPEM, err := openKey(text, v)
	if err != nil {
		return nil, err
	}
	chainPEM, rootPEM := splitCerts(text)
	h, err := newCredentials(keyPEM, chainPEM, rootPEM)
	if err != nil {
		return nil, err
	}
	k := &Keeper{dir: dir, vault: v}
	k.current.Store(h)
	return k, nil
}

// Create stores a new node's key, certificate and root in dir, and creates dir if
// necessary.
func Create(dir string, keyPEM, certPEM, rootPEM []byte) (*Keeper, error) {
	k := &Keeper{dir: dir}
	return k, k.Replace(keyPEM, certPEM, rootPEM)
}

// Replace stores and uses a new certificate, after a renewal or a change of the role or
// root.
func (k *Keeper) Replace(keyPEM, certPEM, rootPEM []byte) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	h, err := newCredentials(keyPEM, certPEM, rootPEM)
	if err != nil {
		return err
	}
	if old := k.current.Load(); old != nil {
		h.generation = old.generation + 1
		if old.id.NodeID != h.id.NodeID || old.id.ClusterID != h.id.ClusterID {
			return fmt.Errorf("certs: the new certificate is for node %s of cluster %s, but this is node %s of cluster %s",
				h.id.NodeID, h.id.ClusterID, old.id.NodeID, old.id.ClusterID)
		}
	}
	if err := k.writeLocked(h); err != nil {
		return err
	}
	k.previous = k.current.Swap(h)
	return nil
}

// Revert returns to the certificate before the last replacement, if only that one is valid now. This undoes a renewal under a wrong
// clock, even if no manager can be reached because of it. It reports whether the certificate has changed.
func (k *Keeper) Revert() (bool, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h, old, now := k.current.Load(), k.previous, time.Now()
	if old == nil || h.validAt(now) || !old.validAt(now) || old.id != h.id || !slices.Equal(old.rootPEM, h.rootPEM) {
		return false, nil
	}
	next := *old
	next.generation = h.generation + 1
	if err := k.writeLocked(&next); err != nil {
		return false, err
	}
	k.previous = k.current.Swap(&next)
	return true, nil
}

func (h *credentials) validAt(t time.Time) bool {
	return !t.Before(h.leaf.NotBefore) && !t.After(h.leaf.NotAfter)
}

// Anonymously calls ask, while new connections of this node present no certificate. That is enough to ask for a renewal.
func (k *Keeper) Anonymously(ask func() error) error {
	k.anonymous.Store(true)
	defer k.anonymous.Store(false)
	return ask()
}

// Keep sets the vault that encrypts the private key on disk. If v is nil, the key is stored
// in plain text.
func (k *Keeper) Keep(v *Vault) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.vault = v
	return k.writeLocked(k.current.Load())
}

func (k *Keeper) writeLocked(h *credentials) error {
	keyPEM, err := sealKey(h.keyPEM, k.vault)
	if err == nil {
		err = writeFile(k.dir, nodeFile, h.encode(keyPEM))
	}
	if err != nil {
		return fmt.Errorf("certs: store node certificate: %w", err)
	}
	return nil
}

// Remove deletes the key and the certificate from disk when the node leaves.
func (k *Keeper) Remove() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := os.Remove(filepath.Join(k.dir, nodeFile)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("certs: remove node certificate: %w", err)
	}
	return nil
}

// Identity returns the identity of this node.
func (k *Keeper) Identity() Identity { return k.current.Load().id }

// RootPEM returns the cluster's root certificate, as this node knows it.
func (k *Keeper) RootPEM() []byte { return k.current.Load().rootPEM }

// Issuer returns the subject and the public key, in DER, of the issuer of this node's
// certificate.
func (k *Keeper) Issuer() (subject, publicKey []byte) {
	c := k.current.Load().issuer
	return c.RawSubject, c.RawSubjectPublicKeyInfo
}

// Request returns a request for a renewed certificate, and the key for it. A node keeps its
// key, because its ID is derived from it. So it can prove its identity even after its
// certificate has expired.
func (k *Keeper) Request() (keyPEM, csrPEM []byte, err error) {
	h := k.current.Load()
	csrPEM, err = requestFor(h.key)
	return h.keyPEM, csrPEM, err
}

// Generation returns the number of replacements. Connections of an earlier generation use
// an older certificate.
func (k *Keeper) Generation() uint64 { return k.current.Load().generation }

// NotBefore returns when this node's certificate becomes valid.
func (k *Keeper) NotBefore() time.Time { return k.current.Load().leaf.NotBefore }

// NotAfter returns when this node's certificate expires.
func (k *Keeper) NotAfter() time.Time { return k.current.Load().leaf.NotAfter }

// RootNotAfter returns when the cluster's root certificate expires. Unlike those of nodes, it is not renewed automatically.
func (k *Keeper) RootNotAfter() time.Time { return k.current.Load().rootEnd }

// RenewAt returns the time at which half of the certificate's lifetime has passed.
func (k *Keeper) RenewAt() time.Time {
	c := k.current.Load().leaf
	issued := issuedAt(c)
	return issued.Add(c.NotAfter.Sub(issued) / 2)
}

// SetBlocked sets the function that reports which nodes are rejected although their
// certificates are valid. The function must not block.
func (k *Keeper) SetBlocked(blocked func(nodeID string) bool) { k.blocked.Store(&blocked) }

// Verify checks the chain of a peer. It must lead to the cluster's root, belong to this
// cluster, and not have expired.
func (k *Keeper) Verify(chain []*x509.Certificate) (Identity, error) {
	h := k.current.Load()
	id, err := verifyChain(h.roots, chain, time.Now())
	if err != nil {
		return Identity{}, err
	}
	if id.ClusterID != h.id.ClusterID {
		return Identity{}, fmt.Errorf("certs: node %s: %w", id.NodeID, ErrForeign)
	}
	return id, nil
}

// Admit checks the conditions that may change during a connection: the certificate must not
// have expired, and its node must not have been removed.
func (k *Keeper) Admit(c *x509.Certificate) (Identity, error) {
	id, err := IdentityOf(c)
	if err != nil {
		return Identity{}, err
	}
	if time.Now().After(c.NotAfter) {
		return Identity{}, fmt.Errorf("certs: the certificate of node %s expired at %s", id.NodeID, c.NotAfter.Format(time.RFC3339))
	}
	if k.Blocked(id.NodeID) {
		return Identity{}, fmt.Errorf("certs: node %s: %w", id.NodeID, ErrBlocked)
	}
	return id, nil
}

// Blocked reports whether the function of SetBlocked rejects a node.
func (k *Keeper) Blocked(nodeID string) bool {
	blocked := k.blocked.Load()
	return blocked != nil && *blocked != nil && (*blocked)(nodeID)
}

func newCredentials(keyPEM, certPEM, rootPEM []byte) (*credentials, error) {
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	certs, err := parseCerts(certPEM)
	if err != nil {
		return nil, err
	}
	roots, err := parseCerts(rootPEM)
	if err != nil {
		return nil, fmt.Errorf("root: %w", err)
	}
	leaf := certs[0]
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, errors.New("certs: the node key does not belong to the node certificate")
	}
	h := &credentials{leaf: leaf, key: key, keyPEM: keyPEM, rootPEM: rootPEM, roots: roots}
	h.cert = tls.Certificate{PrivateKey: key, Leaf: leaf}
	for _, c := range certs {
		h.chain = append(h.chain, c.Raw)
	}
	h.cert.Certificate = slices.Clone(h.chain)
	for _, r := range roots {
		if r.NotAfter.After(h.rootEnd) {
			h.rootEnd = r.NotAfter
		}
		h.cert.Certificate = append(h.cert.Certificate, r.Raw)
	}
	// The present time does not matter: a node must start to report that its certificate has expired, or that its clock is wrong.
	// The root may end before the certificate, and a root that was renewed with the same key may begin after it was issued.
	if h.id, err = verifyChain(h.roots, certs, issuedAt(leaf)); err != nil {
		h.id, err = verifyChain(h.roots, certs, leaf.NotAfter)
	}
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(slices.Concat(certs[1:], roots), func(c *x509.Certificate) bool { return leaf.CheckSignatureFrom(c) == nil })
	h.issuer = slices.Concat(certs[1:], roots)[i] // the issuer exists, because the chain is valid
	return h, nil
}
