package admission

import (
	"context"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// renew issues a new certificate for a node. A node whose certificate has expired connects
// without one and proves its identity with the key from which its ID is derived.
func (s *Server) renew(ctx context.Context, in renewRequest) (any, error) {
	id := rpc.Peer(ctx)
	if id.NodeID == "" {
		var err error
		if id.NodeID, err = certs.NodeID(in.CSR); err != nil {
			return nil, rpc.Errorf(errdefs.ErrInvalidArgument, "%v", err)
		}
		if err := s.limitUnknown(ctx, func(v *store.View) bool { return v.Node(id.NodeID) != nil }); err != nil {
			return nil, err
		}
	}
	if err := s.knownLimit.Wait(ctx, id.NodeID, 1); err != nil {
		return nil, err
	}
	return s.renewFor(ctx, id, in.CSR)
}

func (s *Server) renewFor(ctx context.Context, id certs.Identity, csr []byte) (out renewReply, err error) {
	c, err := s.cluster(ctx)
	if err != nil {
		return out, err
	}
	n := s.node(id.NodeID)
	if n == nil || s.Blocked(id.NodeID) {
		return out, rpc.Removed(id.NodeID)
	}
	role := CertRole(n.Spec.Role)
	if role == certs.RoleWorker && id.Role != certs.RoleWorker && s.isMember(id.NodeID) {
		return out, rpc.Errorf(errdefs.ErrUnavailable, "node %s is being demoted; try again", id.NodeID)
	}
	cert, err := s.signCert(ctx, c, csr, certs.Identity{NodeID: id.NodeID, ClusterID: c.ID, Role: role})
	return renewReply{CertPEM: cert, RootPEM: c.RootCert, Restored: c.Restored}, err
}

// Renew renews this manager's own certificate. It does not use a connection, because that would
// fail with an expired certificate.
func (s *Server) Renew(ctx context.Context, k *certs.Keeper) error {
	key, csr, err := k.Request()
	if err != nil {
		return err
	}
	r, err := s.renewFor(ctx, k.Identity(), csr)
	if err != nil {
		return err
	}
	return k.Replace(key, r.CertPEM, r.RootPEM)
}
