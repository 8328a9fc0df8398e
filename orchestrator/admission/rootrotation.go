package admission

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// The root certificate is replaced in three steps, without interrupting any connection:
//
//  	begin   the next root signs certificates. They include its own certificate,
//  	        cross-signed by the current root, which all nodes trust.
//  	renew   each node is notified in its session, renews its certificate
//  	        and reports that (Server.storeTrust).
//  	finish  when all nodes have done so, the next root becomes the current one
//  	        (Roots). Nodes then trust it, and new join tokens contain its digest.

// RotateRoot starts a rotation of the root certificate if the requested CA differs from the
// current one. The next root is a new one, the user's, or that of an external CA.
func RotateRoot(c *store.Cluster, requested swarm.CAConfig) error {
	c.Spec.CAConfig.SigningCACert, c.Spec.CAConfig.SigningCAKey = "", "" // clients can read the spec
	before := c.Spec.CAConfig.ForceRotate
	c.Spec.CAConfig.ForceRotate = requested.ForceRotate
	next := store.NextRoot{Cert: []byte(requested.SigningCACert), Key: []byte(requested.SigningCAKey)}
	switch {
	case requested.SigningCACert == "" && requested.SigningCAKey != "":
		return rpc.Errorf(errdefs.ErrInvalidArgument, "if a signing CA key is provided, the signing CA cert must also be provided")
	case requested.SigningCACert == "" && requested.ForceRotate == before:
		return nil
	case requested.SigningCACert == "":
		ca, err := certs.NewCA()
		if err != nil {
			return err
		}
		next = store.NextRoot{Cert: ca.CertPEM(), Key: ca.KeyPEM()}
	}
	ca, err := parseRoot(next, requested.ExternalCAs)
	if err != nil {
		return err
	}
	return beginRotation(c, ca)
}

// parseRoot returns the CA of a root. A root without a key needs an external CA.
func parseRoot(r store.NextRoot, external []*swarm.ExternalCA) (*certs.CA, error) {
	ca, err := certs.ParseCA(r.Cert, r.Key)
	if err != nil {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "invalid root certificate: %v", err)
	}
	if !ca.HasKey() && len(externalCAsFor(ca.CertPEM(), external)) == 0 {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "the root has no key, and there is no external CA for it")
	}
	if !ca.HasKey() {
		return ca, nil
	}
	if err := testRoot(ca); err != nil {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "the root cannot sign node certificates: %v", err)
	}
	return ca, nil
}

// testRoot signs a test certificate and checks whether nodes would accept it.
func testRoot(ca *certs.CA) error {
	_, csr, err := certs.NewRequest()
	if err != nil {
		return err
	}
	nobody := certs.Identity{NodeID: "nobody", ClusterID: "none", Role: certs.RoleWorker}
	cert, err := ca.Sign(csr, nobody, 0)
	if err != nil {
		return err
	}
	return certs.CheckCert(cert, csr, ca.CertPEM(), nobody)
}

func beginRotation(c *store.Cluster, next *certs.CA) error {
	old, err := certs.ParseCA(c.RootCert, c.RootKey)
	if err != nil {
		return err
	}
	switch {
	case bytes.Equal(next.CertPEM(), c.RootCert):
		c.NextRoot = nil // rotation cancelled; the request may contain the key
		c.RootKey = next.KeyPEM()
	case !old.HasKey():
		return rpc.Errorf(errdefs.ErrFailedPrecondition,
			"the swarm does not have the key of the current root, which has to sign the next one; provide it first: swarm ca --rotate --ca-cert PRESENT --ca-key KEY")
	default:
		cross, err := old.CrossSign(next)
		if err != nil {
			return rpc.Errorf(errdefs.ErrFailedPrecondition, "%v", err)
		}
		c.NextRoot = &store.NextRoot{Cert: next.CertPEM(), Key: next.KeyPEM()}
		c.Cross = cross
	}
	c.TLSInfo, c.RootRotationInProgress = tlsInfo(next), c.NextRoot != nil
	return nil
}

// chainToOldRoot returns the certificates that link one signed by the next root to the old root.
func chainToOldRoot(c *store.Cluster) []byte {
	if c.Cross == nil {
		return nil
	}
	return append(bytes.Clone(c.Cross), c.SigningRoot().Cert...)
}

// Trust describes which CA issued a node's certificate and which root the node trusts.
type Trust = swarm.TLSInfo

// maxTrust limits the size of a reported Trust. Certificates have up to 64 KiB, see package
// certs.
const maxTrust = 80 << 10

// storeTrust stores the Trust that a node reports.
func (s *Server) storeTrust(ctx context.Context, in Trust) (any, error) {
	if size := len(in.TrustRoot) + len(in.CertIssuerSubject) + len(in.CertIssuerPublicKey); size > maxTrust {
		return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "root and issuer have %d bytes, the limit is %d", size, maxTrust)
	}
	in.TrustRoot = protocol.Printable(in.TrustRoot)
	id := rpc.Peer(ctx).NodeID
	return nil, store.Transact(ctx, s.cfg.Store, s.cfg.Raft, func(tx *store.Tx) error {
		n := tx.Node(id)
		if n == nil || reflect.DeepEqual(n.Description.TLSInfo, in) {
			return nil
		}
		next := *n
		next.Description.TLSInfo = in
		tx.Update(&next)
		return nil
	})
}

// Roots is a control loop of the leader. It completes a rotation of the root certificate after
// all nodes have renewed their certificates.
type Roots struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
}

// NewRoots returns a Roots.
func NewRoots(s *store.Store, p store.Proposer, log *slog.Logger) *Roots {
	return &Roots{store: s, proposer: p, log: log}
}

// Run runs the loop until ctx ends.
func (r *Roots) Run(ctx context.Context) error { return control.Run(ctx, r.store, r.log, r) }

// Reset implements control.Loop.
func (r *Roots) Reset(*store.View) {}

// Observe implements control.Loop.
func (r *Roots) Observe(store.Event) {}

// Round implements control.Loop.
func (r *Roots) Round(ctx context.Context) (time.Time, error) {
	due := false
	r.store.View(func(v *store.View) { due = allRenewed(v) })
	if !due {
		return time.Time{}, nil
	}
	err := store.Transact(ctx, r.store, r.proposer, func(tx *store.Tx) error {
		if !allRenewed(tx.View) {
			return nil
		}
		next := *tx.Cluster()
		next.RootCert, next.RootKey = next.NextRoot.Cert, next.NextRoot.Key
		next.NextRoot, next.RootRotationInProgress = nil, false
		rotated, err := RotateTokens(&next, true, true)
		if err != nil {
			return err
		}
		tx.Update(rotated)
		return nil
	})
	if err != nil {
		return time.Time{}, fmt.Errorf("finish the rotation of the root: %w", err)
	}
	r.log.Info("root certificate rotated, join tokens changed")
	return time.Time{}, nil
}

// allRenewed reports whether all nodes have certificates of the next root.
func allRenewed(v *store.View) bool {
	c := v.Cluster()
	if c == nil || c.NextRoot == nil {
		return false
	}
	for _, n := range v.Nodes() {
		if !bytes.Equal(n.Description.TLSInfo.CertIssuerPublicKey, c.TLSInfo.CertIssuerPublicKey) {
			return false
		}
	}
	return true
}
