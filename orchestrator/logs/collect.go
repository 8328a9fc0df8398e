package logs

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Message is a line of a task, or the error that ended its log.
type Message struct {
	Task *store.Task
	Line Line
	Err  error
}

// Collector merges the logs of tasks on many nodes. On each node, orchestrator/agent/runner reads them from the engine.
type Collector struct {
	Store *store.Store
	// Nodes sends requests to nodes. The host of the URL is the node ID.
	Nodes http.RoundTripper
	// Retry is the delay before the next attempt to reach a node whose logs are followed.
	// Default 3 s.
	Retry time.Duration
	// NodeTimeout is the time without any message after which a node counts as unreachable. Default
	// 6 s, which is slightly more than the time a node has to call back.
	NodeTimeout time.Duration
	// Readers limits the tasks that are read for all requests together. If it is nil, only the
	// limit per request applies.
	Readers *Readers

	calls *calls
	// resume, if set, returns the options with which to follow a task.
	resume func(*store.Task, Options) Options
	// maxMessage limits the size of a message when many tasks are read at once. Zero means
	// maxItem.
	maxMessage int
	// largeMessages is the memory that large messages share while tasks are followed. If it is
	// nil, they need no share.
	largeMessages *semaphore.Weighted
}

const (
	// maxItem limits the size of a node's message in bytes. Most engines split lines at 16 KiB,
	// the runner accepts up to 1 MiB, and the encoding in JSON adds a third.
	maxItem = 2 << 20
	// minItem is the lowest limit when many tasks are read at once. While tasks are followed,
	// the limit remains at maxItem, and larger messages take turns.
	minItem = 64 << 10
	// maxAhead limits the lines that wait to be merged, in bytes for all tasks together.
	// maxLines limits their number per task.
	maxAhead, maxLines = 16 << 20, 64
	// minShare is the minimum part of maxAhead for each task, so that nodes do not have to wait
	// for the merge after each line.
	minShare = 8 << 10
	// lineOverhead is the memory for a line besides its text.
	lineOverhead = 128
	// nodeTimeout is the default of Collector.NodeTimeout.
	nodeTimeout = 6 * time.Second
	// lineTimeout limits the time without a line from a node that still sends heartbeats, if
	// the logs are not followed. It is longer than the node's own timeout for its engine.
	lineTimeout = engineTimeout + 15*time.Second
)

// weight returns the size of a waiting line, up to the whole share of its task.
func (l Line) weight(share int64) int64 {
	return min(int64(len(l.Data)+len(l.Attrs)+lineOverhead), share)
}

// Collect calls emit with the log lines of the tasks that choose returns. The calls do not
// overlap. It returns when everything has been read, when ctx ends while following, or with the
// error of emit. The error is errdefs.ErrResourceExhausted if there are too many tasks.
func (c Collector) Collect(ctx context.Context, choose func(*store.View) []*store.Task, o Options, emit func(Message) error) error {
	c.calls = &calls{}
	if o.Follow {
		c.largeMessages = semaphore.NewWeighted(largeMessagesLimit)
		return c.follow(ctx, choose, o, emit)
	}
	var tasks []*store.Task
	c.Store.View(func(v *store.View) { tasks = newest(readable(choose(v)), maxTasks) })
	if err := c.Readers.enter(0, len(tasks)); err != nil {
		return err
	}
	defer c.Readers.leave(len(tasks))
	c.maxMessage = messageLimit(len(tasks))
	return c.merge(ctx, tasks, o, emit)
}

// messageLimit returns the limit for a message when this number of tasks is read at once.
func messageLimit(tasks int) int { return min(maxItem, max(minItem, 4*maxAhead/max(tasks, 1))) }

// readable returns the tasks that may have a container.
func readable(tasks []*store.Task) []*store.Task {
	return slices.DeleteFunc(slices.Clone(tasks), func(t *store.Task) bool {
		return t.NodeID == "" || tasklife.Before(t.Status.State, "starting") || t.Status.State == "rejected"
	})
}

// newest removes the tasks that ended first until at most limit remain. It does not remove
// tasks that have not ended.
func newest(tasks []*store.Task, limit int) []*store.Task {
	surplus := len(tasks) - limit
	if surplus <= 0 {
		return tasks
	}
	ended := slices.DeleteFunc(slices.Clone(tasks), func(t *store.Task) bool { return !tasklife.Ended(t) })
	slices.SortFunc(ended, func(a, b *store.Task) int {
		return cmp.Or(a.Status.Timestamp.Compare(b.Status.Timestamp), cmp.Compare(a.ID, b.ID))
	})
	out := map[string]bool{}
	for _, t := range ended[:min(surplus, len(ended))] {
		out[t.ID] = true
	}
	return slices.DeleteFunc(tasks, func(t *store.Task) bool { return out[t.ID] })
}

// merge reads all tasks at the same time and emits their lines sorted by time. Errors come
// last.
func (c Collector) merge(ctx context.Context, tasks []*store.Task, o Options, emit func(Message) error) error {
	g, ctx := errgroup.WithContext(ctx)
	heads := make([]head, len(tasks))
	share := int64(max(maxAhead/max(len(tasks), 1), minShare))
	failed := make([]error, len(tasks))
	for i, t := range tasks {
		lines := make(chan Line, maxLines)
		room := semaphore.NewWeighted(share)
		heads[i] = head{task: t, lines: lines, taken: func(l Line) { room.Release(l.weight(share)) }}
		g.Go(func() error {
			defer close(lines)
			failed[i] = c.read(ctx, t, o, func(l Line) error {
				if err := room.Acquire(ctx, l.weight(share)); err != nil {
					return err
				}
				select {
				case lines <- l:
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			})
			return nil
		})
	}
	g.Go(func() error { return emitSorted(ctx, heads, emit) })
	if err := g.Wait(); err != nil {
		return err
	}
	for i, t := range tasks {
		if failed[i] == nil {
			continue
		}
		if err := emit(Message{Task: t, Err: failed[i]}); err != nil {
			return err
		}
	}
	return nil
}

// head holds the next line of a task.
type head struct {
	task  *store.Task
	lines <-chan Line
	// taken releases the memory of a line.
	taken func(Line)
	next  Line
	ready bool
}

// emitSorted emits the earliest of the next lines until there are none left.
func emitSorted(ctx context.Context, heads []head, emit func(Message) error) error {
	for {
		var first *head
		for i := range heads {
			h := &heads[i]
			if !h.ready && h.lines != nil {
				h.next, h.ready = <-h.lines
				if h.ready {
					h.taken(h.next)
				} else {
					h.lines = nil
				}
			}
			if h.ready && (first == nil || h.next.Time.Before(first.next.Time)) {
				first = h
			}
		}
		if first == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		first.ready = false
		if err := emit(Message{Task: first.task, Line: first.next}); err != nil {
			return err
		}
	}
}

// follow reads each task as soon as it may have a container.
func (c Collector) follow(ctx context.Context, choose func(*store.View) []*store.Task, o Options, emit func(Message) error) error {
	g, ctx := errgroup.WithContext(ctx)
	var mu sync.Mutex
	one := func(m Message) error {
		mu.Lock()
		defer mu.Unlock()
		return emit(m)
	}
	g.Go(func() error {
		seen := map[string]bool{}
		var reading atomic.Int64
		now := o
		for ctx.Err() == nil {
			var tasks []*store.Task
			w := c.Store.WatchShort(func(v *store.View) { tasks = readable(choose(v)) })
			tasks = slices.DeleteFunc(tasks, func(t *store.Task) bool { return seen[t.ID] })
			for _, t := range tasks {
				seen[t.ID] = true
			}
			already := int(reading.Load())
			tasks = newest(tasks, maxTasks-already)
			if err := c.Readers.enter(already, len(tasks)); err != nil {
				w.Close()
				return err
			}
			reading.Add(int64(len(tasks)))
			for _, t := range tasks {
				opts := now
				if c.resume != nil {
					opts = c.resume(t, opts)
				}
				g.Go(func() error {
					defer reading.Add(-1)
					defer c.Readers.leave(1)
					return c.followTask(ctx, t, opts, one)
				})
			}
			now.Tail = -1 // tasks that start from now on have no old lines to skip
			waitForEvent(ctx, w, func(e store.Event) bool { return e.Object().Kind() == store.KindTask })
			w.Close()
		}
		return nil
	})
	err := g.Wait()
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// waitForEvent returns when a commit has a matching event, or when the watcher was closed.
func waitForEvent(ctx context.Context, w *store.Watcher, matches func(store.Event) bool) {
	for {
		select {
		case <-ctx.Done():
			return
		case commit, ok := <-w.C:
			if !ok || slices.ContainsFunc(commit.Events, matches) {
				return
			}
		}
	}
}

// followTask reads the log until the task has ended. It reconnects when the node was
// unreachable, and emits one error for each interruption.
func (c Collector) followTask(ctx context.Context, t *store.Task, o Options, emit func(Message) error) error {
	reported := false
	var failed error
	for {
		err := c.read(ctx, t, o, func(l Line) error {
			reported, o.Tail, o.Since = false, -1, l.Time.Add(1)
			failed = emit(Message{Task: t, Line: l})
			return failed
		})
		if failed != nil || ctx.Err() != nil {
			return failed
		}
		if err != nil && !reported {
			reported = true
			if err := emit(Message{Task: t, Err: err}); err != nil {
				return err
			}
		}
		if !c.isRunning(t) {
			return nil
		}
		pause := cmp.Or(c.Retry, 3*time.Second)
		if err == nil { // the engine does not follow a container that has not started yet
			pause /= 10
		}
		if !tick.Sleep(ctx, pause) {
			return nil
		}
	}
}

func (c Collector) isRunning(t *store.Task) (yes bool) {
	c.Store.View(func(v *store.View) {
		now := v.Task(t.ID)
		yes = now != nil && !tasklife.Ended(now)
	})
	return yes
}
