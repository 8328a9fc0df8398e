package volumes

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Loop records the volumes of tasks that were running before their volumes belonged to them: before an upgrade, a scale-down to one
// replica, or a release while their node was down. It also forgets the volumes of removed nodes that no service owns. It runs on the
// leader.
type Loop struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	// services holds the services with volumes of their own, and whether they have to be checked.
	services map[string]bool
	// checkNodes is set if a volume on a removed node may have to go.
	checkNodes bool
}

// NewLoop returns a Loop.
func NewLoop(s *store.Store, p store.Proposer, log *slog.Logger) *Loop {
	return &Loop{store: s, proposer: p, log: log.With("loop", "volumes")}
}

// Run records volumes until ctx is done.
func (l *Loop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.services, l.checkNodes = map[string]bool{}, true
	for _, s := range v.Services() {
		l.Observe(store.Event{New: s})
	}
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Cluster:
		if old, _ := e.Old.(*store.Cluster); old == nil || old.Level != o.Level {
			for id := range l.services {
				l.services[id] = true
			}
		}
	case *store.Service:
		if delete(l.services, o.ID); e.New != nil && len(Owned(o.Spec.Mode, &o.Spec.TaskTemplate)) > 0 {
			l.services[o.ID] = true
		}
	case *store.Task:
		old, _ := e.Old.(*store.Task)
		if _, owns := l.services[o.ServiceID]; owns && old != nil && tasklife.Wanted(old) != tasklife.Wanted(o) {
			l.services[o.ServiceID] = true
		}
	case *store.Node:
		l.checkNodes = l.checkNodes || e.New == nil
	case *store.Volume:
		l.checkNodes = l.checkNodes || e.New != nil && len(o.Services) == 0
	}
}

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	for id, dirty := range l.services {
		if !dirty {
			continue
		}
		if err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error { Record(tx, settledTasks(tx.View, id)); return nil }); err != nil {
			return time.Time{}, err
		}
		l.services[id] = false
	}
	for l.checkNodes {
		more := false
		if err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error { more = forgetRemoved(tx); return nil }); err != nil {
			return time.Time{}, err
		}
		l.checkNodes = more
	}
	return time.Time{}, nil
}

// settledTasks returns the tasks of a service that should run and have not ended, oldest first. It returns none while a single replica has
// several, because it is not known yet which one stays.
func settledTasks(v *store.View, id string) []*store.Task {
	tasks := slices.DeleteFunc(v.TasksOfService(id), func(t *store.Task) bool { return !tasklife.Wanted(t) || tasklife.Ended(t) })
	if s := v.Service(id); s == nil || single(s.Spec.Mode) && len(tasks) > 1 {
		return nil
	}
	slices.SortFunc(tasks, func(a, b *store.Task) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return tasks
}

// forgetRemoved removes volumes of removed nodes. One that a service owns stays, so that its task waits. It reports whether there may be
// more.
func forgetRemoved(tx *store.Tx) bool {
	for _, c := range tx.Volumes() {
		switch {
		case tx.Node(c.NodeID) != nil:
		case tx.Len() >= control.MaxBatch:
			return true
		case len(c.Services) == 0 || c.Remote:
			tx.Remove(c)
		case inherit(tx, c):
			tx.Remove(c)
			return true // the next one might have the same heir
		}
	}
	return false
}

// inherit passes the owners of a copy on a removed node to the same machine, if it has joined again with a new ID. It reports whether it
// did.
func inherit(tx *store.Tx, gone *store.Volume) bool {
	copies := tx.VolumesNamed(gone.Name)
	i := slices.IndexFunc(copies, func(c *store.Volume) bool {
		n := tx.Node(c.NodeID)
		return n != nil && n.Hostname() == gone.Hostname && len(c.Services) == 0 && !c.Released
	})
	if i < 0 {
		return false
	}
	next := *copies[i]
	next.Services = gone.Services
	tx.Update(&next)
	return true
}
