package volumes

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// Loop records the volumes of tasks that were running before their volumes belonged to them: before an upgrade, a scale-down to one
// replica, or a release while their node was down. It also forgets the volumes of removed nodes that no service owns, and keeps
// store.ServiceData.Kept in step with the owners. It runs on the leader.
type Loop struct {
	store    *store.Store
	proposer store.Proposer
	log      *slog.Logger
	// services holds the services with volumes of their own. dirty holds those whose tasks have to be recorded, and tasks single ones.
	services     map[string]*store.Service
	dirty, tasks map[string]bool
	// owners holds the names of the services whose kept volumes may have changed.
	owners map[string]bool
	// removed holds the removed nodes that may have volumes, and checkRemoved is set if one of these may have to go.
	removed      map[string]bool
	checkRemoved bool
}

// NewLoop returns a Loop.
func NewLoop(s *store.Store, p store.Proposer, log *slog.Logger) *Loop {
	return &Loop{store: s, proposer: p, log: log.With("loop", "volumes")}
}

// Run records volumes until ctx is done.
func (l *Loop) Run(ctx context.Context) error { return control.Run(ctx, l.store, l.log, l) }

// Reset implements control.Loop.
func (l *Loop) Reset(v *store.View) {
	l.services, l.dirty, l.tasks = map[string]*store.Service{}, map[string]bool{}, map[string]bool{}
	l.owners, l.removed, l.checkRemoved = map[string]bool{}, map[string]bool{}, true
	for _, s := range v.Services() {
		l.observeService(s, false)
	}
	for _, c := range v.Volumes() {
		if v.Node(c.NodeID) == nil {
			l.removed[c.NodeID] = true
		}
	}
}

// Observe implements control.Loop.
func (l *Loop) Observe(e store.Event) {
	switch o := e.Object().(type) {
	case *store.Service:
		l.observeService(o, e.New == nil)
	case *store.Task:
		old, _ := e.Old.(*store.Task)
		switch s := l.services[o.ServiceID]; {
		case s == nil || old == nil || tasklife.Wanted(old) == tasklife.Wanted(o):
		case single(s.Active().Mode):
			l.dirty[s.ID] = true
		case tasklife.Wanted(o):
			l.tasks[o.ID] = true
		}
	case *store.Node:
		if e.New == nil {
			l.removed[o.ID], l.checkRemoved = true, true
		}
	case *store.VolumeOp:
		l.checkRemoved = l.checkRemoved || o.Ended()
	case *store.Volume:
		l.checkRemoved = l.checkRemoved || e.New != nil && len(o.Services) == 0
		if k, is := kept.Parse(o.Name); is {
			l.owners[k.Service] = true
		}
	}
}

func (l *Loop) observeService(s *store.Service, gone bool) {
	l.owners[s.Spec.Name] = true
	if gone || len(OwnedBy(s, &s.Active().TaskTemplate)) == 0 {
		delete(l.services, s.ID)
		return
	}
	if old := l.services[s.ID]; old == nil || single(s.Active().Mode) || !slices.Equal(jointNames(old), jointNames(s)) {
		l.dirty[s.ID] = true
	}
	l.services[s.ID] = s
}

// tasksInBatch is the number of tasks whose volumes are recorded together.
const tasksInBatch = 50

// Round implements control.Loop.
func (l *Loop) Round(ctx context.Context) (time.Time, error) {
	for name := range l.owners {
		if err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error { updateKept(tx, name); return nil }); err != nil {
			return time.Time{}, err
		}
		delete(l.owners, name)
	}
	for id := range l.dirty {
		l.store.View(func(v *store.View) {
			for _, t := range settledTasks(v, id) {
				l.tasks[t.ID] = true
			}
		})
	}
	clear(l.dirty)
	for ids := range slices.Chunk(slices.Collect(maps.Keys(l.tasks)), tasksInBatch) {
		err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error {
			var tasks []*store.Task
			for _, id := range ids {
				if t := tx.Task(id); t != nil {
					tasks = append(tasks, t)
				}
			}
			Record(tx, tasks, nil)
			return nil
		})
		if err != nil {
			return time.Time{}, err
		}
	}
	clear(l.tasks)
	for l.checkRemoved {
		more := false
		if err := store.Transact(ctx, l.store, l.proposer, func(tx *store.Tx) error { more = forgetRemoved(tx, l.removed); return nil }); err != nil {
			return time.Time{}, err
		}
		l.checkRemoved = more
	}
	return time.Time{}, nil
}

// updateKept stores which kept volumes a service owns, as after a release or a restore.
func updateKept(tx *store.Tx, service string) {
	s, keys := tx.ServiceByName(service), keysOf(tx.View, service)
	if s != nil && s.Data.Guarded && !slices.Equal(keys, s.Data.Kept) {
		next := *s
		next.Data.Kept = keys
		tx.Update(&next)
	}
}

// settledTasks returns the tasks of a service that should run and have not ended. It returns none while a single replica has several,
// because it is not known yet which one stays.
func settledTasks(v *store.View, id string) []*store.Task {
	tasks := slices.DeleteFunc(v.TasksOfService(id), func(t *store.Task) bool { return !tasklife.Wanted(t) || tasklife.Ended(t) })
	if s := v.Service(id); s == nil || single(s.Active().Mode) && len(tasks) > 1 {
		return nil
	}
	return tasks
}

// forgetRemoved removes the volumes of removed nodes, and deletes the nodes without any from the set. A volume that a service owns stays,
// so that its task waits. It reports whether there may be more to remove.
func forgetRemoved(tx *store.Tx, nodes map[string]bool) bool {
	for id := range nodes {
		copies := tx.VolumesOnNode(id)
		if len(copies) == 0 {
			delete(nodes, id)
		}
		for _, c := range copies {
			switch {
			case tx.Len() >= control.MaxBatch:
				return true
			case len(c.Services) == 0 || c.Remote || strings.Contains(c.Name, "."+id+".") && Disposable(tx.View, c): // of a global task
				tx.Remove(c)
			case inherit(tx, c):
				tx.Remove(c)
				return true // the next one might have the same heir
			}
		}
	}
	return false
}

// inherit passes the owners of a copy on a removed node to the same machine, if it has joined again with a new ID and the same data. It
// reports whether it did.
func inherit(tx *store.Tx, gone *store.Volume) bool {
	copies := tx.VolumesNamed(gone.Name)
	i := slices.IndexFunc(copies, func(c *store.Volume) bool {
		n := tx.Node(c.NodeID)
		same := n != nil && gone.Mark != "" && gone.Mark.Matches(c.Mark) // the name alone proves nothing
		return same && n.Hostname() == gone.Hostname && len(c.Services) == 0 && !c.Released && !c.Stale && OpOn(tx.View, c.Name, c.NodeID) == nil
	})
	if i < 0 || OpOn(tx.View, gone.Name, gone.NodeID) != nil {
		return false
	}
	next := *copies[i]
	next.Services, next.Origin = gone.Services, gone.Lineage()
	if behind(gone, next.Written) {
		setOutdated(&next, next.Written)
		next.Written, next.WrittenBefore, next.Appeared = gone.Written, gone.WrittenBefore, gone.Appeared
	}
	tx.Update(&next)
	return true
}
