package admission

import (
	"context"
	"log/slog"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/orchestrator/consensus"
	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Roles is a control loop of the leader. It removes demoted and deleted managers from raft, and
// makes learners voters when they have caught up. It removes no manager whose vote is needed for
// the quorum, and retries later. A manager that is down keeps its role until a user demotes it,
// as in Swarm.
type Roles struct {
	store *store.Store
	raft  Raft
	log   *slog.Logger
}

// NewRoles returns a Roles.
func NewRoles(s *store.Store, r Raft, log *slog.Logger) *Roles {
	return &Roles{store: s, raft: r, log: log}
}

// Run runs the loop until ctx ends.
func (r *Roles) Run(ctx context.Context) error { return control.Run(ctx, r.store, r.log, r) }

// Reset implements control.Loop.
func (r *Roles) Reset(*store.View) {}

// Observe implements control.Loop.
func (r *Roles) Observe(store.Event) {}

const (
	// rolesEvery is the interval between comparisons of raft's members with the nodes. It is
	// needed because members can change without a change of the store. learnersEvery is the
	// interval while there are learners.
	rolesEvery    = 10 * time.Second
	learnersEvery = time.Second
)

// Round implements control.Loop.
func (r *Roles) Round(ctx context.Context) (time.Time, error) {
	again := time.Now().Add(rolesEvery)
	gone, learners := r.compare()
	for _, m := range learners {
		again = time.Now().Add(learnersEvery)
		if err := r.raft.AddVoter(ctx, m.ID, m.Addr); err != nil {
			r.log.Warn("cannot make new manager a voter", "node", m.ID, "error", err)
		}
	}
	for _, m := range gone {
		rest, err := r.raft.Without(ctx, m.ID)
		if err != nil {
			return again, err
		}
		if m.Voter && !rest.Quorum() {
			r.log.Warn("demoted manager kept in raft, quorum would be lost without it", "node", m.ID, "silent", rest.Silent)
			continue
		}
		if err := r.raft.Remove(ctx, m.ID); err != nil {
			return again, err
		}
		r.log.Info("demoted manager removed from raft", "node", m.ID)
	}
	return again, nil
}

// compare returns the raft members that are not managers, and the managers that are not voters.
func (r *Roles) compare() (gone, learners []consensus.Member) {
	r.store.View(func(v *store.View) {
		if v.Cluster() == nil {
			return // the first node joins raft before it is in the store
		}
		for _, m := range r.raft.Members() {
			switch n := v.Node(m.ID); {
			case n == nil || n.Spec.Role == swarm.NodeRoleWorker:
				gone = append(gone, m)
			case !m.Voter:
				learners = append(learners, m)
			}
		}
	})
	return gone, learners
}

// Recover updates the store after consensus.ForceNewCluster. This node becomes the only manager.
// The other managers are blocked, because they still belong to the old raft cluster. They can
// leave and join again.
func Recover(ctx context.Context, s *store.Store, p store.Proposer, self string) error {
	return store.Transact(ctx, s, p, func(tx *store.Tx) error {
		c := tx.Cluster()
		if c == nil {
			return nil
		}
		var blocked []string
		for _, n := range tx.Nodes() {
			if n.ID == self || (n.Spec.Role != swarm.NodeRoleManager && n.ManagerStatus == nil) {
				continue
			}
			lost := *n
			lost.Spec.Role, lost.ManagerStatus = swarm.NodeRoleWorker, nil
			lost.Status.State, lost.Status.Message = swarm.NodeStateDown, "the swarm was recovered without this manager"
			tx.Update(&lost)
			blocked = append(blocked, n.ID)
		}
		now := time.Now()
		tx.BlockNodes(now, BlockEnd(now, c), blocked...)
		return nil
	})
}

// BlockEnd returns the time at which the certificates of nodes that are removed now have expired. Their lifetime may have been longer
// when they were issued.
func BlockEnd(now time.Time, c *store.Cluster) time.Time {
	return now.Add(max(certs.DefaultLife, c.Spec.CAConfig.NodeCertExpiry))
}

// CertRole returns the certificate role for a node role.
func CertRole(r swarm.NodeRole) certs.Role {
	if r == swarm.NodeRoleManager {
		return certs.RoleManager
	}
	return certs.RoleWorker
}
