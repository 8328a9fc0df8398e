package rpc

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
)

// Authorizer decides which nodes are managers at the moment. A certificate contains the role that
// its node had when it was issued, up to 90 days ago.
//
// Both methods return immediately for a manager. They may contact the leader before they reject a
// node.
type Authorizer interface {
	// CheckManager returns nil if the node is a manager, and errdefs.ErrPermissionDenied if it is
	// not. Any other error means that it cannot be determined at the moment.
	CheckManager(ctx context.Context, nodeID string) error
	// CheckRaft returns nil if the owner of the certificate may connect to this manager's raft.
	CheckRaft(ctx context.Context, c *x509.Certificate) error
}

// Authorize sets the Authorizer. Without one, the roles in certificates count.
func (s *Server) Authorize(r Authorizer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.authorizer = r
}

func (s *Server) currentAuthorizer() Authorizer {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.authorizer
}

// SetBlocked sets the function that reports nodes to be rejected even if their certificates are
// valid. It must not block.
func (s *Server) SetBlocked(blocked func(nodeID string) bool) { s.cfg.Keeper.SetBlocked(blocked) }

// Routes returns the paths of all routes and the roles that may use each.
func (s *Server) Routes() map[string][]certs.Role {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := map[string][]certs.Role{}
	for path, rt := range s.routes {
		out[path] = slices.Clone(rt.roles)
	}
	return out
}

// peer returns the identity of the caller. It is empty if there is no certificate.
func (s *Server) peer(cs tls.ConnectionState) (certs.Identity, error) {
	if len(cs.PeerCertificates) == 0 {
		return certs.Identity{}, nil
	}
	id, err := s.cfg.Keeper.Admit(cs.PeerCertificates[0])
	switch {
	case errors.Is(err, certs.ErrBlocked):
		return certs.Identity{}, Errorf(errRemoved, "%v", err)
	case err != nil:
		return certs.Identity{}, Errorf(errdefs.ErrPermissionDenied, "%v", err)
	}
	return id, nil
}

// authorize checks whether a caller may use a route for these roles.
func (s *Server) authorize(ctx context.Context, id certs.Identity, roles []certs.Role) error {
	switch {
	case len(roles) == 0:
		return nil
	case id.NodeID == "":
		return Errorf(errdefs.ErrUnauthenticated, "this request requires a certificate of the swarm")
	case !slices.Contains(roles, id.Role):
		return Errorf(errdefs.ErrPermissionDenied, "node %s is a %s; this request requires role %v", id.NodeID, id.Role, roles[0])
	}
	if authorizer := s.currentAuthorizer(); authorizer != nil && managersOnly(roles) {
		return authorizer.CheckManager(ctx, id.NodeID)
	}
	return nil
}

// authorizeConn checks whether the caller may open a connection for l.
func (s *Server) authorizeConn(ctx context.Context, c *tls.Conn, l *connListener) (certs.Identity, error) {
	cs := c.ConnectionState()
	id, err := s.peer(cs)
	if err != nil {
		return id, err
	}
	if !slices.Contains(l.roles, id.Role) {
		return id, certs.ErrRole
	}
	if authorizer := s.currentAuthorizer(); authorizer != nil && l == s.raft {
		return id, authorizer.CheckRaft(ctx, cs.PeerCertificates[0])
	}
	return id, nil
}

func managersOnly(roles []certs.Role) bool {
	return len(roles) > 0 && !slices.Contains(roles, certs.RoleWorker)
}

type peerKey struct{}

// Peer returns the verified identity of a request's caller. It is empty if the caller has no
// certificate.
func Peer(ctx context.Context) certs.Identity {
	id, _ := ctx.Value(peerKey{}).(certs.Identity)
	return id
}

// WithPeer returns a context with id as the caller, for tests of handlers.
func WithPeer(ctx context.Context, id certs.Identity) context.Context {
	return context.WithValue(ctx, peerKey{}, id)
}
