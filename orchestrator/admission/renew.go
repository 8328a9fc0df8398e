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
	return s.renewFor(ctx, id, in)
}

func (s *Server) renewFor(ctx context.Context, id certs.Identity, in renewRequest) (out renewReply, err error) {
	c, err := s.cluster(ctx)
	if err != nil {
		return out, err
	}
	n := s.node(id.NodeID)
	if n == nil || s.Blocked(id.NodeID) {
		return out, rpc.Removed(id.NodeID)
	}
	role := CertRole(n.Spec.Role)
	switch member := s.isMember(id.NodeID); {
	case member && role == certs.RoleWorker && id.Role != certs.RoleWorker:
		return out, rpc.Errorf(errdefs.ErrUnavailable, "node %s is being demoted; try again", id.NodeID)
	case !member && in.InRaft:
		role = certs.RoleWorker
	}
	cert, err := s.signCert(ctx, c, in.CSR, certs.Identity{NodeID: id.NodeID, ClusterID: c.ID, Role: role})
	return renewReply{CertPEM: cert, RootPEM: c.RootCert, Restored: c.Restored}, err
}

// Renew renews this manager's own certificate. It does not use a connection, because that would
// fail with an expired certificate.
func (s *Server) Renew(ctx context.Context, k *certs.Keeper) error {
	key, csr, err := k.Request()
	if err != nil {
		return err
	}
	r, err := s.renewFor(ctx, k.Identity(), renewRequest{CSR: csr})
	if err != nil {
		return err
	}
	return k.Replace(key, r.CertPEM, r.RootPEM)
}

// RenewAlone gives a manager a short-lived certificate without a quorum, so that managers whose certificates have all expired can form
// one. state is what the manager has on disk. Only a user may ask for this: a machine that was lost must not return by itself.
func (s *Server) RenewAlone(ctx context.Context, state *store.Store, k *certs.Keeper) error {
	alone, id := Server{cfg: s.cfg}, k.Identity()
	alone.cfg.Store = state
	if alone.node(id.NodeID) == nil || !s.isMember(id.NodeID) {
		return rpc.Errorf(errdefs.ErrFailedPrecondition, "this node is not a manager according to its own raft log")
	}
	var c store.Cluster
	state.View(func(v *store.View) { c = *v.Cluster() })
	c.Spec.CAConfig.NodeCertExpiry = minCertLife
	key, csr, err := k.Request()
	if err != nil {
		return err
	}
	cert, err := alone.signCert(ctx, &c, csr, id)
	if err != nil {
		return err
	}
	return k.Replace(key, cert, c.RootCert)
}
