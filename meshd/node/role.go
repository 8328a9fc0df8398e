package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// ErrRoleChanged is the reason why a node ends when the managers have assigned another role to it.
var ErrRoleChanged = errors.New("this node's role has changed")

// roleRetry and roleRetryMax are the shortest and the longest pause after which a demoted manager requests a worker's certificate again. It
// gets none until the others have removed it from raft.
const roleRetry, roleRetryMax = time.Second, 30 * time.Second

// roleCheck is how often a node whose role has not changed checks that its certificate is for this role. Managers announce changes.
const roleCheck = 10 * time.Second

// awaitRole returns ErrRoleChanged when the node has to restart in another role. A demoted manager stays in raft until the others have
// removed it and issue a worker's certificate. Until then, its vote may be needed, for example to elect another leader.
func (n *Node) awaitRole(ctx context.Context) error {
	retry := time.NewTimer(roleRetry)
	defer retry.Stop()
	role := swarm.NodeRole("")
	backoff, due := tick.Backoff{Min: roleRetry, Max: roleRetryMax}, time.Time{}
	for {
		select {
		case <-ctx.Done():
			return nil
		case role = <-n.role:
		case <-retry.C:
		}
		retry.Reset(roleRetry)
		if role == "" {
			continue // no view yet
		}
		runs, certified := n.RunsAs(), n.Keeper.Identity().Role
		switch {
		case admission.CertRole(role) == runs && certified == runs:
			backoff.Reset()
			due = time.Time{}
			retry.Reset(tick.Next(roleCheck))
			continue
		case runs != certs.RoleManager || certified != certs.RoleManager:
		case time.Now().Before(due):
			continue
		case !n.certifiedAsWorker(ctx):
			due = time.Now().Add(backoff.Next())
			continue
		}
		return fmt.Errorf("%w to %s", ErrRoleChanged, role)
	}
}

// RunsAs returns the role in which the node was opened. The role in its certificate may have changed since then.
func (n *Node) RunsAs() certs.Role {
	if n.Manager != nil {
		return certs.RoleManager
	}
	return certs.RoleWorker
}

// certifiedAsWorker requests a worker's certificate from the other managers. It reports whether this manager has one, or will never get one
// because it was removed from the swarm.
func (n *Node) certifiedAsWorker(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	err := n.Recertify(ctx)
	switch {
	case errors.Is(err, errLogNeeded):
		n.log.Warn("role not changed", "error", err)
	case err != nil:
		n.log.Debug("demoted manager is still a raft member", "error", err)
	}
	return n.Keeper.Identity().Role != certs.RoleManager || errors.Is(err, certs.ErrBlocked)
}

// Recertify gets a certificate for the node's current role from another manager.
func (n *Node) Recertify(ctx context.Context) error {
	client := rpc.NewClient(n.Keeper)
	defer client.Close()
	err := errors.New("no other manager known")
	for _, p := range n.others() {
		err = admission.RenewIf(ctx, client, p.Addr, n.Keeper, n.inRaft(), n.acceptRole(ctx))
		if err == nil || errors.Is(err, certs.ErrBlocked) || errors.Is(err, errLogNeeded) {
			break
		}
	}
	return err
}
