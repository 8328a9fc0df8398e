package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// start runs a node in the background and makes it the one that Node returns.
func (m *Membership) start(n *node.Node) {
	n.Start(m.ctx, func(reason error) { m.replace(n, reason) })
	m.setNode(n)
}

// replace starts a new node if the old one ended because its role or address has changed. It erases the raft log of a manager that
// was removed from the swarm.
func (m *Membership) replace(old *node.Node, reason error) {
	var next func(context.Context, *node.Node)
	switch {
	case errors.Is(reason, node.ErrRoleChanged):
		m.log.Info("role changed, restarting node", "reason", reason)
		next = m.changeRole
	case errors.Is(reason, node.ErrMoved):
		m.log.Info("address changed, restarting node", "reason", reason)
		next = m.move
	case errors.Is(reason, rpc.ErrClone):
		next = m.holdBackNode
	case errors.Is(reason, node.ErrRefused):
		next = m.dismiss
	case reason != nil && !errors.Is(reason, context.Canceled):
		m.log.Error("node stopped", "error", reason)
	}
	if next != nil {
		m.change(old, next)
	}
	if _, err := old.Ended(); !errors.Is(err, agent.ErrRemoved) {
		return
	}
	m.change(old, m.cleanFeatures)
	if old.Manager != nil {
		m.eraseRaft(old)
	}
}

// cleanFeatures cleans up at once on a removed node. For example, no other node takes a floating IP while this machine answers for it.
func (m *Membership) cleanFeatures(context.Context, *node.Node) {
	if err := m.cfg.Features.Clean(); err != nil {
		m.log.Error("cannot clean up after the node was removed", "error", err)
	}
}

// change calls next, unless old has left the swarm, which may begin with a demotion.
func (m *Membership) change(old *node.Node, next func(context.Context, *node.Node)) {
	ctx, release := m.lock.own(m.ctx)
	defer release()
	if m.Node() == old {
		next(ctx, old)
	}
}

// changeRole starts a node in the role that the managers assigned to old.
func (m *Membership) changeRole(ctx context.Context, old *node.Node) {
	m.mu.Lock()
	m.roleChanged = time.Now()
	m.mu.Unlock()
	before := old.RunsAs()
	if before != certs.RoleManager || old.Keeper.Identity().Role == certs.RoleManager { // a demoted manager already has its new certificate
		if err := m.retry(ctx, old.Recertify); errors.Is(err, certs.ErrBlocked) {
			m.dismiss(ctx, old)
			return
		} else if err != nil {
			return
		}
	}
	rec, vault := old.Record(), old.Vault
	if before != old.Keeper.Identity().Role {
		vault = nil
		if err := m.forgetRaft(old.Keeper); err != nil {
			m.log.Error("cannot restart node in its new role", "error", err)
			return
		}
	} // else it has its previous role again and may still be a raft member, so it keeps its log
	next, err := node.Open(m.cfg.Config, rec, old.Keeper, vault)
	if err != nil {
		m.log.Error("cannot restart node in its new role", "error", err)
		return
	}
	m.start(next)
	ended := false
	err = m.retry(ctx, func(ctx context.Context) error {
		if ended, _ = next.Ended(); ended {
			return nil // its role or address has changed again, and replace waits for this change to end
		}
		return next.Enter(ctx, rec.Managers)
	})
	if err == nil && !ended {
		m.log.Info("node restarted in new role", "role", old.Keeper.Identity().Role)
	}
}

// dismiss stops the tasks of a node that was removed from the swarm, if its agent did not learn of it: the node is a manager that was
// demoted before, or its certificate has expired.
func (m *Membership) dismiss(ctx context.Context, n *node.Node) {
	m.log.Warn("node removed from swarm, stopping its tasks")
	n.SetError(agent.ErrRemoved)
	m.removeTasks(ctx)
}

// eraseRetry is how long eraseRaft waits for managers that have not answered.
const eraseRetry = 30 * time.Second

// eraseRaft erases the raft log of a removed manager, with all secrets of the swarm, as soon as the other managers confirm that it
// is not needed. It stops when the node leaves the swarm, which erases the log, too.
func (m *Membership) eraseRaft(old *node.Node) {
	for warned := false; m.Node() == old; warned = true {
		if old.RaftObsolete(m.ctx) {
			var err error
			m.change(old, func(context.Context, *node.Node) { err = m.forgetRaft(old.Keeper) })
			if err == nil {
				m.log.Info("raft log of this removed manager erased")
				return
			}
			m.log.Error("cannot erase the raft log of this removed manager", "error", err)
		} else if !warned {
			m.log.Warn("this manager was removed from the swarm, but keeps its raft log until more managers confirm it, or until \"docker swarm leave --force\"")
		}
		if !tick.Sleep(m.ctx, eraseRetry) {
			return
		}
	}
}

// forgetRaft removes a manager's state on disk, and the data key that encrypts it.
func (m *Membership) forgetRaft(k *certs.Keeper) error {
	if err := k.Keep(nil); err != nil {
		return fmt.Errorf("rewrite the private key: %w", err)
	}
	if err := os.RemoveAll(m.cfg.Dir.Raft()); err != nil {
		return fmt.Errorf("remove the former raft log: %w", err)
	}
	return nil
}

// retryPause is how long retry waits after an error.
const retryPause = time.Second

// retry calls try until it succeeds, until the node was removed from the swarm (certs.ErrBlocked), or until ctx ends.
func (m *Membership) retry(ctx context.Context, try func(context.Context) error) error {
	for {
		once, cancel := context.WithTimeout(ctx, node.StartTimeout)
		err := try(once)
		cancel()
		if err == nil || errors.Is(err, certs.ErrBlocked) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		m.log.Warn("cannot restart node yet, trying again", "error", err)
		if !tick.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
	}
}

// move starts a node at the machine's new address.
func (m *Membership) move(ctx context.Context, old *node.Node) {
	rec, _ := old.CurrentAddresses()
	_ = m.retry(ctx, func(context.Context) error { // fails only when ctx ends
		if err := m.restartAt(old, knownAs(m.cfg.Dir, old), rec); !errors.Is(err, rpc.ErrClone) {
			return err
		}
		return nil
	})
}

// knownAs returns the last record of a node that a manager has accepted.
func knownAs(dir node.Dir, n *node.Node) node.Record {
	if saved, _ := node.Load(dir); saved != nil && n.Unconfirmed() {
		return *saved
	}
	return n.Record()
}

// restartAt replaces a node that has ended with one at other addresses. former is the record that the cluster knows.
func (m *Membership) restartAt(old *node.Node, former, rec node.Record) error {
	cfg := m.cfg.Config
	cfg.Resumed, cfg.NewAddress = old.Unconfirmed(), true
	err := m.startUnlessClone(cfg, former, rec, old.Keeper, old.Vault)
	if errors.Is(err, rpc.ErrClone) {
		m.setFailure(err)
		m.setNode(nil)
	}
	return err
}
