package admission

import (
	"context"
	"crypto/x509"
	"slices"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Authorizer decides which nodes are managers, based on the store and on the members of raft. It
// implements rpc.Authorizer.
//
// This manager's store may be out of date: the manager was down or has just joined, or a node was
// just promoted. So a request is not rejected because of the store's state before a barrier. Raft
// connections cannot wait for a barrier, because a manager that lags behind needs them to catch
// up, possibly from a leader that it does not know yet:
//
//	the sender is a member of raft, or a manager in the store  accept
//	this manager is the only member of raft                    reject
//	another leader is known                                    decide after a barrier
//	otherwise                                                  accept if the sender may be a newer manager
//
// A demoted manager stays a member and keeps its permissions until Roles has removed it. Until
// then, its vote counts, and it can transfer leadership and request its removal.
type Authorizer struct {
	cfg     AuthorizerConfig
	started time.Time
	// exclusive is set while this node is the only one that counts as a manager.
	exclusive atomic.Bool
	barrier   *sharedBarrier
}

// AuthorizerConfig configures an Authorizer. Store, Raft and Self are required.
type AuthorizerConfig struct {
	Store *store.Store
	Raft  RaftState
	// Self is this manager's node ID.
	Self string
	// Managers lists the managers known before raft started. It is empty if they are unknown.
	Managers []swarm.Peer
}

// RaftState is the part of *consensus.Node that Authorizer needs.
type RaftState interface {
	// Barrier waits until the store contains every write acknowledged before the call.
	Barrier(ctx context.Context) error
	Members() []consensus.Member
	// Leader returns the known leader, or empty strings.
	Leader() (nodeID, addr string)
	// LastContact returns when this node last heard from a leader, or zero if it has not.
	LastContact() time.Time
	// LastEntry returns the index of the newest log entry on disk and the time when a leader
	// created it. Both may be zero. The entry may not have been applied yet.
	LastEntry() (index uint64, made time.Time)
}

const (
	// checkTimeout limits the barrier before a rejection.
	checkTimeout = 2 * time.Second
	// leaderTimeout is how long a manager without a leader relies on its whole log. After that,
	// only applied entries count. Otherwise it could be locked out permanently, because its log
	// may end between the promotion of the current leader and that leader's entry into raft.
	leaderTimeout = 30 * time.Second
)

// NewAuthorizer returns an Authorizer.
func NewAuthorizer(cfg AuthorizerConfig) *Authorizer {
	return &Authorizer{cfg: cfg, started: time.Now(), barrier: newSharedBarrier(cfg.Raft.Barrier)}
}

// SetExclusive makes this node the only manager, or ends that. It is used between
// consensus.ForceNewCluster and Recover, while the store still lists the lost managers.
func (r *Authorizer) SetExclusive(on bool) { r.exclusive.Store(on) }

// CheckManager implements rpc.Authorizer.
func (r *Authorizer) CheckManager(ctx context.Context, nodeID string) error {
	if r.isManager(nodeID) {
		return nil
	}
	if err := r.barrier.wait(ctx); err != nil {
		return rpc.Errorf(rpc.ErrTryAnother, "cannot check whether node %s is a manager: %v", nodeID, err)
	}
	if r.isManager(nodeID) {
		return nil
	}
	return errNotManager(nodeID)
}

// CheckRaft implements rpc.Authorizer.
func (r *Authorizer) CheckRaft(ctx context.Context, c *x509.Certificate) error {
	id := c.Subject.CommonName
	members := r.cfg.Raft.Members()
	switch {
	case r.exclusive.Load(), len(members) == 1 && members[0].ID == r.cfg.Self:
		return errNotManager(id) // a single manager initiates any change of the members itself
	case r.isManager(id):
		return nil
	}
	if leader, _ := r.cfg.Raft.Leader(); leader != "" && leader != id && r.barrier.wait(ctx) == nil {
		if r.isManager(id) {
			return nil
		}
		return errNotManager(id)
	}
	if r.mayBeNewer(c) {
		return nil
	}
	return errNotManager(id)
}

func errNotManager(id string) error {
	return rpc.Errorf(errdefs.ErrPermissionDenied, "node %s is not a manager of this swarm", id)
}

// isManager reports whether a node is a manager in the store or a member of raft.
func (r *Authorizer) isManager(id string) (has bool) {
	if r.exclusive.Load() && id != r.cfg.Self {
		return false
	}
	r.cfg.Store.View(func(v *store.View) {
		n := v.Node(id)
		has = n != nil && n.Spec.Role == swarm.NodeRoleManager
	})
	return has || isMember(r.cfg.Raft.Members(), id)
}

// mayBeNewer reports whether the owner of a certificate may have become a manager after this
// manager's last known change.
func (r *Authorizer) mayBeNewer(c *x509.Certificate) bool {
	index, made := r.cfg.Raft.LastEntry()
	if time.Since(r.started) > leaderTimeout && time.Since(r.cfg.Raft.LastContact()) > leaderTimeout {
		index, made = lastChange(r.cfg.Store, c.Subject.CommonName)
	} else if index == 0 { // a new manager; the first connection comes from a manager that it was told about
		return len(r.cfg.Managers) == 0 ||
			slices.ContainsFunc(r.cfg.Managers, func(p swarm.Peer) bool { return p.NodeID == c.Subject.CommonName })
	}
	version, stated := certs.RoleVersion(c)
	return (!stated || version > index) && !certs.IssuedBefore(c, made)
}

// lastChange returns the index and time of the last change of a node in the store. If the node is
// not there, it returns those of the last change of any node.
func lastChange(s *store.Store, id string) (index uint64, at time.Time) {
	s.View(func(v *store.View) {
		if n := v.Node(id); n != nil {
			index, at = n.Version.Index, n.UpdatedAt
			return
		}
		index = v.Index()
		for _, n := range v.Nodes() {
			if n.UpdatedAt.After(at) {
				at = n.UpdatedAt
			}
		}
	})
	return index, at
}

func isMember(members []consensus.Member, id string) bool {
	return slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id })
}
