package membership

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/durable"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// Leave implements api.Node. Without force, the managers decide whether the node may leave. If the node is not running, mayErase decides.
func (m *Membership) Leave(ctx context.Context, force bool) error {
	if force {
		m.lock.interrupt()
	}
	release, err := m.begin(true)
	if err != nil {
		return err
	}
	defer release()
	n, failure := m.state()
	used := m.cfg.Ports
	if n != nil {
		used = n.Record().Ports(n.Ports())
	}
	awaitClosed := machine.WatchTunnels(used.DataPath, used.WireGuard, used.WireGuard+1)
	only := m.wasOnlyManager(n)
	if n == nil { // the state on disk is locked or could not be resumed
		if err := m.mayErase(failure); err != nil && !force {
			return err
		}
		if err := m.forgetProjectsIf(errors.Is(failure, rpc.ErrClone)); err != nil {
			return err
		}
		m.reportLeaving(ctx, failure)
		if only && !errors.Is(failure, rpc.ErrClone) { // the original has the state too
			if err := m.setAside(); err != nil {
				return err
			}
		}
		m.cfg.Dataplane.Leave()
		defer awaitClosed(ctx)
		return errors.Join(m.cfg.Engine.RemoveAll(ctx), m.forget())
	}
	if err := n.Leave(ctx, force); err != nil && !force {
		return err
	}
	if err := m.forgetProjectsIf(n.Unconfirmed()); err != nil {
		return err
	}
	handOver(ctx, n)
	if only {
		n.Stop()
		if err := m.setAside(); err != nil {
			return errors.Join(err, m.reopen(n))
		}
	}
	if err := m.drop(n); err != nil {
		return err
	}
	m.removeTasks(ctx)
	awaitClosed(ctx)
	m.log.Info("left swarm", "node", n.Record().NodeID)
	return nil
}

// handOver spares the node's clients a failover.
func handOver(ctx context.Context, n *node.Node) {
	const limit = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	awaitConnections := n.Features.HandOver(ctx)
	awaitConnections()
}

// mayErase returns an error if the state on disk belongs to a manager, since the swarm may need it.
func (m *Membership) mayErase(failure error) error {
	if errors.Is(failure, certs.ErrLocked) {
		return rpc.Errorf(errdefs.ErrUnavailable,
			"Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.")
	}
	if _, err := os.Stat(m.cfg.Dir.Raft()); err == nil && errors.Is(failure, rpc.ErrClone) {
		return rpc.Errorf(errdefs.ErrUnavailable, `If this machine replaces the manager, run "meshctl swarm reconnect" instead. `+
			"Leaving erases this copy of a manager's state. Use `--force` to ignore this message.")
	} else if err == nil {
		return rpc.Errorf(errdefs.ErrUnavailable,
			"This manager cannot rejoin the swarm yet and keeps trying. Leaving erases its state. Use `--force` to ignore this message.")
	}
	return nil
}

// drop stops a node and removes its state.
func (m *Membership) drop(n *node.Node) error {
	n.Stop()
	m.setNode(nil)
	m.cfg.Dataplane.Leave()
	return m.forget()
}

// forget removes the state on disk.
func (m *Membership) forget() error {
	m.setFailure(nil)
	m.cfg.Firewall.Leave()
	errs := []error{m.cfg.Features.Clean(), m.cfg.Witness.Dismiss()}
	if m.cfg.Erase != nil {
		errs = append(errs, m.cfg.Erase())
	}
	for _, path := range []string{m.cfg.Dir.Record(), m.cfg.Dir.Certificates(), m.cfg.Dir.Raft(), m.cfg.Dir.Agent(), m.cfg.Dir.Restic()} {
		errs = append(errs, os.RemoveAll(path))
	}
	return errors.Join(append(errs, durable.SyncDir(string(m.cfg.Dir)))...)
}

func (m *Membership) removeTasks(ctx context.Context) {
	if err := m.cfg.Engine.RemoveAll(ctx); err != nil {
		m.log.Warn("cannot remove all containers of the swarm's tasks", "error", err)
	}
}
