package admission

import (
	"context"
	"log/slog"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Levels is a control loop of the leader. It raises the level of the cluster when all managers support the next one, and then
// migrates the state to it.
type Levels struct {
	store *store.Store
	raft  Raft
	log   *slog.Logger
}

// NewLevels returns a Levels.
func NewLevels(s *store.Store, r Raft, log *slog.Logger) *Levels {
	return &Levels{store: s, raft: r, log: log}
}

// Run runs the loop until ctx ends.
func (l *Levels) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *Levels) Reset(*store.View) {}

// Observe implements control.Loop.
func (l *Levels) Observe(store.Event) {}

// Round implements control.Loop. It makes one step, whose commit starts the next round.
func (l *Levels) Round(ctx context.Context) (again time.Time, err error) {
	var level store.Level
	l.store.View(func(v *store.View) { level = v.Level() })
	var members []string
	if level < store.Capability {
		again = time.Now().Add(rolesEvery) // members can change without a change of the store
		for _, m := range l.raft.Members() {
			members = append(members, m.ID)
		}
	}
	raised := false
	err = store.Transact(ctx, l.store, l.raft, func(tx *store.Tx) error {
		raised = false
		if err := tx.Migrate(); err != nil || tx.Len() > 0 {
			return err
		}
		raised = len(members) > 0 && tx.RaiseLevel(members)
		return nil
	})
	if raised && err == nil {
		l.log.Info("cluster level raised", "level", level+1)
	}
	return again, err
}
