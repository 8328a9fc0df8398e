package stats

import (
	"context"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/stats/histogram"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Recorder counts the tasks in a store.
type Recorder struct {
	store             *store.Store
	scheduling, start *histogram.Histogram

	mu    sync.Mutex
	tasks taskCounts
}

// New returns a recorder for a store. It counts nothing before Run is called.
func New(s *store.Store) *Recorder {
	bounds := []time.Duration{
		100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second,
		10 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 15 * time.Minute,
	}
	return &Recorder{store: s, scheduling: histogram.New(bounds...), start: histogram.New(bounds...), tasks: newTaskCounts()}
}

// Run follows the changes of the store until ctx is done.
func (r *Recorder) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		r.follow(ctx)
	}
	return nil
}

// follow counts all tasks, and then the changes until ctx is done or the watcher was closed because changes were missed.
func (r *Recorder) follow(ctx context.Context) {
	tasks := newTaskCounts()
	w := r.store.Watch(func(v *store.View) {
		for t := range v.EachTask() {
			tasks.replace(nil, t)
		}
	})
	defer w.Close()
	r.mu.Lock()
	tasks.keepFailures(r.tasks)
	r.tasks = tasks
	r.mu.Unlock()
	for {
		select {
		case <-ctx.Done():
			return
		case c, open := <-w.C:
			if !open {
				return
			}
			r.record(*c)
		}
	}
}

func (r *Recorder) record(c store.Commit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range c.Events {
		if _, is := e.Object().(*store.Task); !is {
			continue
		}
		old, _ := e.Old.(*store.Task)
		next, _ := e.New.(*store.Task)
		r.tasks.replace(old, next)
		if old == nil || next == nil || next.Attached() {
			continue
		}
		if !tasklife.Placed(old) && tasklife.Placed(next) && next.NodeID != "" {
			r.scheduling.Observe(c.Time.Sub(next.CreatedAt))
		}
		if tasklife.Before(old.Status.State, swarm.TaskStateRunning) && next.Status.State == swarm.TaskStateRunning && !next.Dormant {
			r.start.Observe(c.Time.Sub(next.CreatedAt))
		}
		if !tasklife.Failed(old) && tasklife.Failed(next) {
			r.tasks.services[next.ServiceID].failures++
		}
	}
}
