package manager

import (
	"context"

	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/manager/canary"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/routing/traefik"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/deploy/rotation"
	"github.com/meshd/meshd/orchestrator/leader"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/reaper"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/migrate"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// loops returns the control loops of one term as leader, in the order in which a task passes through them.
func (m *Manager) loops() []leader.Component {
	term := m.AsLeader()
	loops := []leader.Component{
		{Name: "services", Run: func(ctx context.Context) error {
			cfg := services.Config{Store: m.store, Proposer: term, Log: m.log, Serving: m.dispatcher.Serving, Failed: m.dispatcher.Failed}
			return canary.RunServices(ctx, cfg, m.hub)
		}},
		{Name: "allocator", Run: allocator.New(allocator.Config{Store: m.store, Proposer: term, Log: m.log, HostRoutes: machine.Ranges, HostUses: machine.Used}).Run},
		{Name: "scheduler", Run: scheduler.New(scheduler.Config{Store: m.store, Proposer: term, Log: m.log}).Run},
		{Name: "leases", Run: func(ctx context.Context) error { return m.fence.Lead(ctx, term) }},
		{Name: "reaper", Run: reaper.New(reaper.Config{Store: m.store, Proposer: term, Log: m.log}).Run},
		{Name: "volumes", Run: volumes.NewLoop(m.store, term, m.log).Run},
		{Name: "rotation", Run: rotation.NewLoop(m.store, term, m.log).Run},
		{Name: "history", Run: history.NewLoop(m.store, term, m.log).Run},
		{Name: "gossip keys", Run: admission.NewGossipKeys(m.store, m.Node, admission.Rotation{}, m.log).Run},
		{Name: "encryption keys", Run: admission.NewEncryption(m.store, m.Node, m.log).Run},
		{Name: "roots", Run: admission.NewRoots(m.store, m.Node, m.log).Run},
		{Name: "labels for Traefik", Run: traefik.NewLoop(m.store, term, m.log).Run},
		{Name: "problems", Run: problems.NewLoop(m.store, term, m, m.features.Checks(), m.log).Run},
		{Name: "reconnect", Run: m.reconnectNodes},
		{Name: "rewind", Run: leader.NewRewinder(m.store, term, m.log).Run},
		{Name: "levels", Run: m.migrator().Run},
		{Name: "roles", Run: admission.NewRoles(m.store, m.Node, m.log).Run},
	}
	for _, l := range m.added.LeaderLoops {
		loops = append(loops, leader.Component{Name: l.Name, Run: func(ctx context.Context) error { return l.Run(ctx, term) }})
	}
	return loops
}

func (m *Manager) migrator() migrate.Migrator {
	members := func() (ids []string) {
		for _, member := range m.Members() {
			ids = append(ids, member.ID)
		}
		return ids
	}
	return migrate.Migrator{Store: m.store, Proposer: m.AsLeader(), Members: members, Log: m.log}
}

// prepareTerm returns when the state is complete and has the form that the loops expect.
func (m *Manager) prepareTerm(ctx context.Context) error {
	if err := m.Barrier(ctx); err != nil {
		return err
	}
	return m.migrator().Finish(ctx)
}

// lead runs the control loops while this manager is the leader.
func (m *Manager) lead(ctx context.Context) error {
	changes, stop := m.LeaderChanges()
	defer stop()
	return leader.Run(ctx, leader.Config{Changes: changes, Ready: m.prepareTerm, Components: m.loops, Log: m.log})
}
