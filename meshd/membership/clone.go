package membership

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/meshd/manager"
	"github.com/meshd/meshd/meshd/node"
	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

// cloneError is the failure of this machine while it is held back as the copy of a node. It stays so across restarts: otherwise it would take the node's
// place, with old data, whenever that reboots.
type cloneError struct {
	rec    node.Record
	keeper *certs.Keeper
	vault  *certs.Vault
	// release returns when nothing stops tasks or reports the clone any more.
	release func()
}

func (c *cloneError) Error() string {
	erased := "its identity and the containers of its tasks"
	if c.vault != nil {
		erased = "its copy of the swarm: unless another manager runs, all services and secrets are lost"
	}
	return c.rec.Clone + `, so it runs no tasks. If it replaces that machine or has the newer data, make sure that the other one is off, ` +
		`and run "meshctl swarm reconnect" here. Otherwise give it a hostname of its own, run "meshctl swarm leave --force", ` +
		`and join again. Leaving erases ` + erased
}

// Unwrap returns the class.
func (*cloneError) Unwrap() error { return rpc.ErrClone }

// holdBack takes this machine out of its cluster, and deletes no data. rec.Clone has the reason. It returns the failure of the membership.
func (m *Membership) holdBack(rec node.Record, k *certs.Keeper, vault *certs.Vault) error {
	ctx, cancel := context.WithCancel(m.ctx)
	var holding sync.WaitGroup
	c := &cloneError{rec, k, vault, func() { cancel(); holding.Wait() }}
	m.log.Error("cloned machine held back", "reason", c)
	m.cfg.Dataplane.Leave()
	if err := errors.Join(rec.Save(m.cfg.Dir), m.cfg.Features.Clean(), m.cfg.Witness.Dismiss()); err != nil {
		m.log.Error("cannot hold back cloned machine completely", "error", err)
	}
	holding.Go(func() {
		for ; ctx.Err() == nil; tick.Sleep(ctx, node.CloneReports) {
			if err := m.stopTasks(ctx); err != nil && ctx.Err() == nil {
				m.log.Warn("cannot stop the tasks of this cloned machine, trying again", "error", err)
			}
			if err := node.ReportClone(ctx, k, rec, false); err != nil {
				m.log.Debug("cannot report cloned machine", "error", err)
			}
		}
	})
	return c
}

// holdBackNode holds this machine back after its node has ended with rpc.ErrClone.
func (m *Membership) holdBackNode(_ context.Context, old *node.Node) {
	_, reason := old.Ended()
	rec := old.Record()
	rec.Clone = reason.Error()
	if replaced, ok := errors.AsType[*manager.ReplacedError](reason); ok {
		rec.Managers = []swarm.Peer{replaced.By}
	}
	m.setFailure(m.holdBack(rec, old.Keeper, old.Vault))
	m.setNode(nil)
}

// stopTasks stops the containers of all tasks. Engine.RemoveAll would delete anonymous volumes, and start projects under Compose again.
func (m *Membership) stopTasks(ctx context.Context) error {
	all, err := m.cfg.Engine.List(ctx)
	var g errgroup.Group
	for _, c := range all {
		if c.State == agent.ContainerRunning {
			g.Go(func() error { return m.cfg.Engine.Stop(ctx, c.ID, nil) })
		}
	}
	return errors.Join(err, g.Wait())
}

// releaseClone ends the work of holdBack, if this machine is a clone.
func (m *Membership) releaseClone() {
	_, failure := m.state()
	if c, held := errors.AsType[*cloneError](failure); held {
		c.release()
	}
}

// reportLeaving closes the problem about this machine, if it is a clone. If that fails, it closes when the reports have stopped.
func (m *Membership) reportLeaving(ctx context.Context, failure error) {
	if c, held := errors.AsType[*cloneError](failure); held {
		c.release()
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_ = node.ReportClone(ctx, c.keeper, c.rec, true)
	}
}

func (m *Membership) forgetProjectsIf(clone bool) error {
	if !clone || m.cfg.ForgetProjects == nil {
		return nil
	}
	return m.cfg.ForgetProjects()
}
