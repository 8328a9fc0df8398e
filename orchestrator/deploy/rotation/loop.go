package rotation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
)

// Loop updates the services whose secrets and configs have changed, and removes unused versions. It runs on the leader.
type Loop struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	// services holds the IDs of the services to check, unless all is set.
	services map[string]bool
	all      bool
	// sweep is when to look for unused versions, or zero.
	sweep time.Time
}

// sweepDelay limits how often all specs are read.
const sweepDelay = 5 * time.Second

// NewLoop returns the loop for one term.
func NewLoop(s *store.Store, p store.Proposer, log *slog.Logger) *Loop {
	return &Loop{store: s, proposer: p, log: log.With("loop", "rotation")}
}

// Run works until ctx is done.
func (l *Loop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *Loop) Reset(*store.View) { l.services, l.all, l.sweep = map[string]bool{}, true, time.Now() }

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Service:
		l.services[o.ID] = true
	case *store.Deploy:
		l.all = l.all || !o.Open || e.New == nil
	case *store.Content: // each change of data creates a Content
		l.all = true
	case *store.Secret, *store.Config, *store.Spec, *store.Revision:
	default:
		return
	}
	l.sweep = control.Earlier(l.sweep, time.Now().Add(sweepDelay))
}

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	err := l.roll(ctx)
	if l.sweep.IsZero() || l.sweep.After(time.Now()) {
		return l.sweep, err
	}
	sweepErr := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
		all := unused(tx.View)
		for _, c := range all[:min(len(all), control.MaxBatch)] {
			tx.Remove(c)
		}
		return nil
	})
	if sweepErr == nil {
		l.sweep = time.Time{}
	}
	return l.sweep, errors.Join(err, sweepErr)
}

// roll updates each service in a batch of its own, because specs can be large.
func (l *Loop) roll(ctx context.Context) (failed error) {
	if l.all {
		l.all = false
		l.store.View(func(v *store.View) {
			for _, s := range v.Services() {
				l.services[s.ID] = true
			}
		})
	}
	for id := range l.services {
		err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
			if s := tx.Service(id); s != nil {
				return Roll(tx, id, due(tx.View, s), time.Now().UTC())
			}
			return nil
		})
		if err != nil {
			failed = fmt.Errorf("update service %s: %w", id, err)
			continue
		}
		delete(l.services, id)
	}
	return failed
}

// unused returns the earlier versions that no service, task or deploy names, and those of removed objects.
func unused(v *store.View) []*store.Content {
	earlier := v.EarlierContents()
	if len(earlier) == 0 {
		return nil
	}
	used := map[*store.Content]bool{}
	keep := func(files store.FileVersions) {
		for id, number := range files {
			used[v.Content(id, number)] = true
		}
	}
	for _, s := range v.Services() {
		if s.PreviousSpec != nil {
			keep(store.FileVersionsOf(s.PreviousSpec.TaskTemplate))
		}
		for _, spec := range v.SpecsOf(s.ID) {
			keep(store.FileVersionsOf(spec.Template))
		}
	}
	for _, r := range v.Revisions() {
		keep(store.FileVersionsOf(r.Spec.TaskTemplate))
	}
	for _, d := range v.Deploys() {
		keep(d.Files)
	}
	return slices.DeleteFunc(earlier, func(c *store.Content) bool { return used[c] })
}
