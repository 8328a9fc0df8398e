package admission

import (
	"context"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// leave handles a node that leaves. It changes the store first and raft second, because this
// manager may itself leave raft and would then see no more commits.
func (s *Server) leave(ctx context.Context, in leaveRequest) (any, error) {
	id := rpc.Peer(ctx).NodeID
	if s.isClone(id, rpc.RemoteAddr(ctx)) {
		return nil, nil // the original stays
	}
	member := s.isMember(id)
	if member && !in.Force {
		rest, err := s.cfg.Raft.Without(ctx, id)
		if err != nil {
			return nil, err
		}
		if !rest.Quorum() {
			return nil, rpc.Errorf(errdefs.ErrFailedPrecondition,
				"Removing this node would leave the swarm without a Raft quorum, and so inaccessible. Use `--force` to ignore this message.")
		}
	}
	err := store.Transact(ctx, s.cfg.Store, s.cfg.Raft, func(tx *store.Tx) error {
		n := tx.Node(id)
		switch {
		case n == nil:
		case !member && n.Status.State == swarm.NodeStateUnknown: // it joined but never started
			tx.RemoveNode(n)
		default:
			next := *n
			next.Spec.Role, next.ManagerStatus = swarm.NodeRoleWorker, nil
			next.Status.State = swarm.NodeStateDown
			next.Explain(reasons.Left, "the node left the swarm")
			tx.Update(&next)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !member || len(s.cfg.Raft.Members()) == 1 {
		return nil, nil // the last manager takes the state with it
	}
	s.cfg.Logger.Info("manager is leaving", "node", id)
	return nil, s.cfg.Raft.Remove(ctx, id)
}

// isClone reports whether a caller is known as the clone of a node. It may not know that itself yet.
func (s *Server) isClone(id string, from netip.Addr) (is bool) {
	s.cfg.Store.View(func(v *store.View) {
		n, c := v.Node(id), v.Conditions(id)
		is = n != nil && c != nil && from != n.DataAddr && from != n.Source &&
			slices.Contains(c.List, store.Condition{Type: store.NodeCloned, Name: from.String()})
	})
	return is
}
