// Package migrate brings the state of any release to the present form, and raises the level of the cluster.
//
// Each step is a transaction, so all replicas stay equal and a new leader continues where the last one has stopped. The store cannot
// migrate when it opens, because the updates in its log name the versions that they are based on.
//
// The steps, in order:
//
//  1. A cluster of level 1 gets the records of its volumes (level2.go).
//  2. A cluster below store.Floor rises to it, even if it is held. Managers of the previous release support that level. Older ones halt
//     with their state intact, and continue when they are upgraded.
//  3. Files and blocks of level 1 get their own kinds (level2.go).
//  4. If no hold and no manager prevents it, the cluster rises to store.Capability. The same transaction switches its defaults (level5.go).
//  5. Its services get the rules for data of that level (level5.go).
//  6. Their published ports are recorded, so that they stay open. Then the cluster closes new ones by default (level5.go).
package migrate

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// membersEvery is how often the members of raft are read while the level waits. They can change without a change of the store.
const membersEvery = 2 * time.Second

// Migrator makes the steps on the leader.
type Migrator struct {
	Store    *store.Store
	Proposer store.Proposer
	// Members returns the IDs of the members of raft.
	Members func() []string
	Log     *slog.Logger
}

// Finish makes all steps that are possible now. The leader calls it before it starts its loops.
func (m Migrator) Finish(ctx context.Context) error {
	if err := m.recordVolumes(ctx); err != nil {
		return fmt.Errorf("record the volumes: %w", err)
	}
	for {
		changed, err := m.step(ctx)
		if err != nil {
			return fmt.Errorf("migrate the state: %w", err)
		}
		if !changed {
			return nil
		}
	}
}

// Run makes further steps when they become possible, until ctx ends.
func (m Migrator) Run(ctx context.Context) error { return control.Run(ctx, m.Store, m.Log, m) }

// Reset implements control.Loop.
func (Migrator) Reset(*store.View) {}

// Observe implements control.Loop.
func (Migrator) Observe(store.Event) {}

// Round implements control.Loop.
func (m Migrator) Round(ctx context.Context) (again time.Time, err error) {
	err = m.Finish(ctx)
	if m.level() < store.Capability {
		again = time.Now().Add(membersEvery)
	}
	return again, err
}

func (m Migrator) level() (level store.Level) {
	m.Store.View(func(v *store.View) { level = v.Level() })
	return level
}

// step commits the next step, and reports whether there was one.
func (m Migrator) step(ctx context.Context) (changed bool, err error) {
	before := m.level()
	var members []string
	if before < store.Capability {
		members = m.Members()
	}
	err = store.Transact(ctx, m.Store, m.Proposer, func(tx *store.Tx) error {
		err := next(tx, members)
		changed = tx.Len() > 0
		return err
	})
	if level := m.level(); level > before {
		m.Log.Info("cluster level raised", "level", level)
	}
	return changed, err
}

// next adds the changes of the next step to tx, or none if there is no step to make.
func next(tx *store.Tx, members []string) error {
	if tx.Cluster() == nil {
		return nil
	}
	c := *tx.Cluster()
	if c.Level < store.Floor {
		c.Level = store.Floor
		tx.Update(&c)
		return nil
	}
	if err := convertOldForms(tx); err != nil || tx.Len() > 0 {
		return err
	}
	if tx.CanRise(members) {
		c.Level = store.Capability
		useSafeDefaults(&c)
		tx.Update(&c)
	}
	guardData(tx)
	closeByDefault(tx)
	return nil
}
