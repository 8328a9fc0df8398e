package admission

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// member is a worker and its connection to a manager.
type member struct {
	keeper *certs.Keeper
	client *rpc.Client
}

func join(t *testing.T, h *host, token string) (member, error) {
	t.Helper()
	j, err := Join(ctx(t), h.addr, parse(t, token), Candidate{Description: current()})
	if err != nil {
		return member{}, err
	}
	k, err := certs.Create(t.TempDir(), j.KeyPEM, j.CertPEM, j.RootPEM)
	noError(t, err)
	m := member{keeper: k, client: rpc.NewClient(k)}
	t.Cleanup(m.client.Close)
	return m, nil
}

// renew does what a node does when it is notified of another root.
func (m member) renew(t *testing.T, h *host) {
	t.Helper()
	noError(t, Renew(ctx(t), m.client, h.addr, m.keeper))
	noError(t, ReportTrust(ctx(t), m.client, h.addr, m.keeper))
}

// changeCA changes the cluster's CA as the API does.
func (h *host) changeCA(t *testing.T, ca swarm.CAConfig) error {
	t.Helper()
	return store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
		next := *tx.Cluster()
		ca.ExternalCAs = FillRootCerts(next.Spec.CAConfig.ExternalCAs, ca.ExternalCAs, next.RootCert)
		next.Spec.CAConfig.ExternalCAs = ca.ExternalCAs
		if err := RotateRoot(&next, ca); err != nil {
			return err
		}
		tx.Update(&next)
		return nil
	})
}

// change modifies the stored cluster.
func (h *host) change(t *testing.T, f func(*store.Cluster)) {
	t.Helper()
	noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
		next := *tx.Cluster()
		f(&next)
		tx.Update(&next)
		return nil
	}))
}

// round runs the leader's loop once.
func (h *host) round(t *testing.T) {
	t.Helper()
	_, err := NewRoots(h.store, h.raft, slog.New(slog.DiscardHandler)).Round(ctx(t))
	noError(t, err)
}

func TestRootRotation(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	old := h.cluster()
	self := member{h.keeper, h.client}
	w, err := join(t, h, old.JoinTokens.Worker)
	noError(t, err)
	noError(t, h.changeCA(t, swarm.CAConfig{}))
	if h.cluster().NextRoot != nil {
		t.Fatal("a rotation started without a request")
	}
	noError(t, h.changeCA(t, swarm.CAConfig{ForceRotate: 1}))
	c := h.cluster()
	if !c.RootRotationInProgress || c.TLSInfo.TrustRoot == string(old.RootCert) || !bytes.Equal(c.RootCert, old.RootCert) {
		t.Fatalf("started rotation: %+v", c.TLSInfo)
	}

	// The manager uses the next root, and the worker only knows the old one.
	self.renew(t, h)
	noError(t, ReportTrust(ctx(t), w.client, h.addr, w.keeper))
	late, err := join(t, h, old.JoinTokens.Worker) // tokens contain the old root until the end
	noError(t, err)
	h.round(t)
	if h.cluster().NextRoot == nil {
		t.Fatal("the rotation ended before the worker had its certificate")
	}
	w.renew(t, h)
	noError(t, ReportTrust(ctx(t), late.client, h.addr, late.keeper))
	h.round(t)
	c = h.cluster()
	if c.NextRoot != nil || c.RootRotationInProgress || string(c.RootCert) != c.TLSInfo.TrustRoot {
		t.Fatalf("the rotation did not end: %+v", c.TLSInfo)
	}

	// Nodes that do not know yet that the rotation has ended can still connect, in both directions.
	noError(t, ReportTrust(ctx(t), w.client, h.addr, w.keeper))
	self.renew(t, h)
	noError(t, ReportTrust(ctx(t), w.client, h.addr, w.keeper))
	w.renew(t, h)
	if !bytes.Equal(w.keeper.RootPEM(), c.RootCert) || h.node(w.keeper.Identity().NodeID).Description.TLSInfo.TrustRoot != string(c.RootCert) {
		t.Error("the worker does not trust the new root")
	}
	if _, err := join(t, h, c.JoinTokens.Worker); err != nil {
		t.Errorf("join with the new token: %v", err)
	}
	if _, err := join(t, h, old.JoinTokens.Worker); err == nil {
		t.Error("a token for the old root was accepted")
	}
}

func TestInvalidRoots(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	mine, err := certs.NewCA()
	noError(t, err)
	other, err := certs.NewCA()
	noError(t, err)
	for name, tc := range map[string]struct {
		ca   swarm.CAConfig
		want string
	}{
		"key alone":   {swarm.CAConfig{SigningCAKey: string(mine.KeyPEM())}, "CA cert must also be provided"},
		"no key":      {swarm.CAConfig{SigningCACert: string(mine.CertPEM())}, "no external CA"},
		"other's key": {swarm.CAConfig{SigningCACert: string(mine.CertPEM()), SigningCAKey: string(other.KeyPEM())}, "does not belong"},
		"a node's":    {swarm.CAConfig{SigningCACert: string(nodeCert(t, mine)), SigningCAKey: string(mine.KeyPEM())}, "not a CA's"},
		"text":        {swarm.CAConfig{SigningCACert: "x", SigningCAKey: "y"}, "no certificate found"},
	} {
		if err := h.changeCA(t, tc.ca); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if c := h.cluster(); c.NextRoot != nil || c.Spec.CAConfig.ForceRotate != 0 {
		t.Error("a rejected root changed the cluster")
	}
	noError(t, h.changeCA(t, swarm.CAConfig{SigningCACert: string(mine.CertPEM()), SigningCAKey: string(mine.KeyPEM())}))
	if c := h.cluster(); c.TLSInfo.TrustRoot != string(mine.CertPEM()) || c.Spec.CAConfig.SigningCAKey != "" {
		t.Errorf("user's root: %+v", c.Spec.CAConfig)
	}
}

func nodeCert(t *testing.T, ca *certs.CA) []byte {
	t.Helper()
	_, csr, err := certs.NewRequest()
	noError(t, err)
	cert, err := ca.Sign(csr, certs.Identity{NodeID: "n", ClusterID: "c", Role: certs.RoleWorker}, 0)
	noError(t, err)
	return cert
}

// A node that was off for longer than the lifetime of its certificate proves its identity with
// its key.
func TestExpiredCertificateIsRenewed(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	c := h.cluster()
	j, err := Join(ctx(t), h.addr, parse(t, c.JoinTokens.Worker), Candidate{Description: current()})
	noError(t, err)
	ca, err := certs.ParseCA(c.RootCert, c.RootKey)
	noError(t, err)
	fresh, err := certs.Create(t.TempDir(), j.KeyPEM, j.CertPEM, j.RootPEM)
	noError(t, err)
	_, csr, err := fresh.Request()
	noError(t, err)
	expired, err := ca.Sign(csr, fresh.Identity(), time.Nanosecond)
	noError(t, err)
	k, err := certs.Create(t.TempDir(), j.KeyPEM, expired, j.RootPEM)
	noError(t, err)
	w := member{k, rpc.NewClient(k)}
	defer w.client.Close()
	if err := ReportTrust(ctx(t), w.client, h.addr, k); !errdefs.IsUnauthorized(err) {
		t.Errorf("with an expired certificate: %v", err)
	}
	w.renew(t, h)
	if k.Identity() != fresh.Identity() || time.Until(k.NotAfter()) < time.Hour {
		t.Errorf("renewed: %+v until %v", k.Identity(), k.NotAfter())
	}

	// An unknown key and the key of a removed node are rejected.
	noError(t, store.Transact(ctx(t), h.store, h.raft, func(tx *store.Tx) error {
		tx.Remove(tx.Node(j.NodeID))
		return nil
	}))
	noError(t, k.Replace(j.KeyPEM, expired, j.RootPEM))
	if err := Renew(ctx(t), w.client, h.addr, k); !errors.Is(err, certs.ErrBlocked) {
		t.Errorf("removed node: %v", err)
	}
}

// cfssl simulates the signing API. It signs for the identity in the request, as changed by the
// function as.
func cfssl(t *testing.T, ca *certs.CA, as func(certs.Identity) certs.Identity) *swarm.ExternalCA {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in cfsslRequest
		var out cfsslReply
		err := json.NewDecoder(r.Body).Decode(&in)
		if r.URL.Path == "/api/v1/cfssl/info" {
			out.Success, out.Result.Certificate = true, string(ca.CertPEM())
		}
		if err == nil && r.URL.Path == "/api/v1/cfssl/sign" && len(in.Subject.Names) == 1 {
			id := as(certs.Identity{NodeID: in.Subject.CN, ClusterID: in.Subject.Names[0].O, Role: certs.Role(in.Subject.Names[0].OU)})
			var cert []byte
			if cert, err = ca.Sign([]byte(in.Request), id, 0); err == nil {
				out.Success, out.Result.Certificate = true, string(cert)
			}
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(s.Close)
	return &swarm.ExternalCA{Protocol: swarm.ExternalCAProtocolCFSSL, URL: s.URL + "/api/v1/cfssl/sign", CACert: string(ca.CertPEM())}
}

func TestExternalCA(t *testing.T) {
	t.Parallel()
	h := newCluster(t)
	ca, err := certs.NewCA()
	noError(t, err)
	honest := cfssl(t, ca, func(id certs.Identity) certs.Identity { return id })
	noError(t, h.changeCA(t, swarm.CAConfig{SigningCACert: string(ca.CertPEM()), ExternalCAs: []*swarm.ExternalCA{honest}}))
	self := member{h.keeper, h.client}
	self.renew(t, h)
	h.round(t)
	c := h.cluster()
	if c.NextRoot != nil || len(c.RootKey) != 0 || !bytes.Equal(c.RootCert, ca.CertPEM()) {
		t.Fatalf("the external CA's root is not the cluster's: %+v", c.TLSInfo)
	}
	self.renew(t, h)
	w, err := join(t, h, c.JoinTokens.Worker)
	noError(t, err)
	if _, issuer := w.keeper.Issuer(); !bytes.Equal(issuer, c.TLSInfo.CertIssuerPublicKey) {
		t.Error("the worker's certificate is not the external CA's")
	}
	if err := h.changeCA(t, swarm.CAConfig{ForceRotate: 1}); !errdefs.IsFailedPrecondition(err) {
		t.Errorf("rotation without the present root's key: %v", err)
	}

	liar := cfssl(t, ca, func(id certs.Identity) certs.Identity { id.Role = certs.RoleManager; return id })
	noError(t, h.changeCA(t, swarm.CAConfig{ExternalCAs: []*swarm.ExternalCA{liar}}))
	if _, err := join(t, h, c.JoinTokens.Worker); err == nil || !strings.Contains(err.Error(), "asked for a certificate") {
		t.Errorf("CA that changes the role: %v", err)
	}
	gone := httptest.NewServer(http.NotFoundHandler())
	noError(t, h.changeCA(t, swarm.CAConfig{ExternalCAs: []*swarm.ExternalCA{{URL: gone.URL, CACert: string(ca.CertPEM())}}}))
	gone.Close()
	if _, err := join(t, h, c.JoinTokens.Worker); err == nil || !strings.Contains(err.Error(), "external CA") {
		t.Errorf("unreachable CA: %v", err)
	}
	noError(t, CheckExternalCAs([]*swarm.ExternalCA{{Protocol: "CFSSL", URL: "https://ca"}}))
	if err := CheckExternalCAs([]*swarm.ExternalCA{nil}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("null: %v", err)
	}
	for _, bad := range []swarm.ExternalCA{{Protocol: "acme", URL: "https://ca"}, {URL: "ca"}, {URL: "ftp://ca"}, {URL: "https://"}} {
		if err := CheckExternalCAs([]*swarm.ExternalCA{&bad}); !errdefs.IsInvalidArgument(err) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}
