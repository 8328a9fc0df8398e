// Package migrate converts the stored state of earlier releases to the current format, and raises the cluster level
// (store.Level). The leader runs a [Migrator].
//
// Each step is a transaction, so all replicas stay equal and a new leader continues where the previous one stopped. The
// store cannot migrate its state when it opens, because each update in the raft log names the object version that it is
// based on.
//
// The steps run in this order:
//
//  1. A cluster of level 1 gets the records of its volumes (level2.go).
//  2. A cluster below store.Floor rises to that level, even if a user holds its level (label.HoldLevel). Managers of
//     the previous release support that level. Older managers halt with their state intact, and continue when they are
//     upgraded. The same transaction gives a cluster from before level 5 the defaults of a new one (level5.go).
//  3. Files and blocked nodes in the format of level 1 become objects of their own kinds (level2.go).
//  4. Services from before level 5 get the data protection rules of that level (level5.go).
//  5. The published ports of such a cluster are recorded, so that they stay open. The cluster then closes new ports by
//     default (level5.go).
//  6. The cluster rises to store.Capability, unless a user holds its level or a manager prevents it.
//
// Steps 3 to 5 find their work in the state, and not by the level. So they continue what an earlier leader has begun,
// and never repeat it.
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
		useSafeDefaults(&c)
		c.Level = store.Floor
		tx.Update(&c)
		return nil
	}
	if err := convertOldForms(tx); err != nil || tx.Len() > 0 {
		return err
	}
	guardData(tx)
	closeByDefault(tx)
	if tx.Len() == 0 && tx.CanRise(members) {
		c.Level = store.Capability
		tx.Update(&c)
	}
	return nil
}
