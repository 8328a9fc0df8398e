package manager

import (
	"cmp"
	"context"

	"github.com/meshd/meshd/meshd/access/allow"
	"github.com/meshd/meshd/meshd/api/policies"
	"github.com/meshd/meshd/meshd/api/spec"
	"github.com/meshd/meshd/meshd/backup"
	"github.com/meshd/meshd/meshd/host/machine"
	"github.com/meshd/meshd/meshd/manager/verdict"
	"github.com/meshd/meshd/meshd/problems"
	"github.com/meshd/meshd/meshd/problems/judge"
	"github.com/meshd/meshd/meshd/web/traefik/stored"
	"github.com/meshd/meshd/orchestrator/admission"
	"github.com/meshd/meshd/orchestrator/deploy/history"
	"github.com/meshd/meshd/orchestrator/deploy/rotation"
	"github.com/meshd/meshd/orchestrator/floating"
	"github.com/meshd/meshd/orchestrator/leader"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/autoscale"
	"github.com/meshd/meshd/orchestrator/leader/reaper"
	"github.com/meshd/meshd/orchestrator/leader/rewind"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/migrate"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/backups"
)

// loops returns the control loops of one term as leader, in the order in which a task passes through them.
func (m *Manager) loops() []leader.Component {
	term := m.AsLeader()
	return []leader.Component{
		{Name: "services", Run: func(ctx context.Context) error {
			cfg := services.Config{Store: m.store, Proposer: term, Log: m.log, Serving: m.dispatcher.Serving, Failed: m.dispatcher.Failed}
			return verdict.RunServices(ctx, cfg, m.hub)
		}},
		{Name: "allocator", Run: allocator.New(allocator.Config{Store: m.store, Proposer: term, Log: m.log, HostRoutes: machine.Ranges, HostUses: machine.Used}).Run},
		{Name: "scheduler", Run: scheduler.New(scheduler.Config{Store: m.store, Proposer: term, Log: m.log}).Run},
		{Name: "leases", Run: func(ctx context.Context) error { return m.fence.Lead(ctx, term) }},
		{Name: "sleep", Run: func(ctx context.Context) error { return m.sleep.Lead(ctx, term) }},
		{Name: "reaper", Run: reaper.New(reaper.Config{Store: m.store, Proposer: term, Log: m.log}).Run},
		{Name: "volumes", Run: volumes.NewLoop(m.store, term, m.log).Run},
		{Name: "volume operations", Run: func(ctx context.Context) error { return m.operations.Lead(ctx, term, m.volumeActions()) }},
		{Name: "volume backups", Run: backups.NewLoop(m.store, term, m.log).Run},
		{Name: "images", Run: func(ctx context.Context) error { return m.sources.Lead(ctx, term) }},
		{Name: "addresses", Run: floating.NewLoop(m.store, term, m.log).Run},
		{Name: "autoscale", Run: func(ctx context.Context) error {
			return autoscale.Run(ctx, autoscale.Config{Store: m.store, Proposer: term, Nodes: m.hub, Fits: withinLimits, Log: m.log})
		}},
		{Name: "rotation", Run: rotation.NewLoop(m.store, term, m.log).Run},
		{Name: "history", Run: history.NewLoop(m.store, term, m.log).Run},
		{Name: "gossip keys", Run: admission.NewGossipKeys(m.store, m.Node, admission.Rotation{}, m.log).Run},
		{Name: "encryption keys", Run: admission.NewEncryption(m.store, m.Node, m.log).Run},
		{Name: "roots", Run: admission.NewRoots(m.store, m.Node, m.log).Run},
		{Name: "backups", Run: backup.NewSchedules(backup.SchedulesConfig{Store: m.store, Proposer: term, NodeID: m.nodeID, Version: m.version, Log: m.log}).Run},
		{Name: "backup target", Run: m.target.Lead},
		{Name: "certificate locks", Run: m.web.Lead},
		{Name: "labels for Traefik", Run: stored.NewLoop(m.store, term, m.log).Run},
		{Name: "problems", Run: problems.NewLoop(m.store, term, append(judge.All(), policies.Judges(m)...), m.log).Run},
		{Name: "reconnect", Run: m.reconnectNodes},
		{Name: "messages", Run: func(ctx context.Context) error { return m.notifier.Lead(ctx, term) }},
		{Name: "rewind", Run: rewind.New(m.store, term, m.log).Run},
		{Name: "levels", Run: m.migrator().Run},
		{Name: "roles", Run: admission.NewRoles(m.store, m.Node, m.log).Run},
	}
}

func withinLimits(v *store.View, old, next *store.Service) error {
	return cmp.Or(allow.Limits(v, next.Stack(), old, next), spec.CheckGrowth(v, next))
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
