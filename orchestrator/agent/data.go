package agent

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/protocol"
)

// A spec does not say all about a task's data: its image may have volumes, and a bind mount may be for data or not. So the worker looks
// where the task writes: before it reports it as running, while it runs, and before it reports its end. A program such as Redis may write
// only then, and the successor starts only after that report.

// The pause between two looks is minLookPause, or lookShare times as long as the last one took.
const minLookPause, lookShare = time.Second, 100

// Keepers is the part of a Runner that keeps the data for which a spec names no volume.
type Keepers interface {
	// WatchData returns what examines a container that has been started.
	WatchData(ctx context.Context, id string) (DataWatch, error)
	// LacksVolume reports whether a container was created before its task got a kept volume.
	LacksVolume(ctx context.Context, id string, t protocol.Assignment) (bool, error)
	// Inherit gives a container that has never run the files outside of volumes that one of the others has. These are sorted by age, the
	// newest first. It can be repeated.
	Inherit(ctx context.Context, id string, from []string) error
}

// DataWatch examines one container.
type DataWatch interface {
	// Look returns all that has been found so far, and gives new data a kept volume.
	Look(ctx context.Context, t protocol.Assignment) (Findings, error)
}

// Findings is what a node knows about a task, and its spec does not say.
type Findings struct {
	// Kept has the names of its kept volumes.
	Kept []string
	// Locker is set if it locks files on shared storage.
	Locker *Database
	// Digest is that of its image, if it names only a tag. Pulled says that a registry has it, even if the last pull has failed.
	Digest string
	Pulled bool
	// Open says that a later look may find more.
	Open bool
}

// watcher is the state of a worker's looks. It belongs to the worker's goroutine.
type watcher struct {
	DataWatch
	container string
	// rules are the last ones that the task had. It loses them with its service.
	rules protocol.DataWatch
	// claimed is set once a manager knows that the task locks files.
	claimed bool
}

// look adds what it finds to the next status. It returns whether that is new, and when to look again, or zero if there is no need.
func (w *worker) look(ctx context.Context, running bool) (news bool, again time.Duration, err error) {
	t, began := w.assignment(), time.Now()
	t.Watch = cmp.Or(t.Watch, w.data.rules)
	w.data.rules = t.Watch
	if !t.Watch.Volumes {
		return false, 0, nil
	}
	if w.data.container != w.container.ID {
		w.data.DataWatch, err = w.agent.cfg.Runner.WatchData(ctx, w.container.ID)
		if errdefs.IsNotFound(err) {
			return false, 0, nil
		} else if err != nil {
			return false, minLookPause, err
		}
		w.data.container = w.container.ID
	}
	found, err := w.data.Look(ctx, t)
	if found.Locker != nil && running && !w.data.claimed {
		_, failure := w.claimServer(ctx, *found.Locker, true)
		w.data.claimed, found.Open = failure == nil, found.Open || failure != nil
	}
	if !running || !found.Pulled && w.imageWarning != "" {
		found.Digest = "" // the image does not start, or other nodes may be unable to get it
	}
	if found.Open || err != nil {
		again = max(minLookPause, lookShare*time.Since(began))
	}
	return w.noteFindings(ctx, found), again, err
}

// noteFindings marks new kept volumes, and reports whether the next status has anything new.
func (w *worker) noteFindings(ctx context.Context, found Findings) bool {
	before := w.update()
	marks := protocol.VolumeIDs{}
	maps.Copy(marks, before.Kept)
	for _, name := range found.Kept {
		if _, known := marks[name]; known {
			continue
		}
		marks[name] = ""
		if w.agent.cfg.Volumes != nil {
			marks[name] = w.agent.cfg.Volumes.Mark(ctx, name)
		}
		tick.Wake(w.agent.inventory.due)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found.Kept, w.found.Digest = marks, cmp.Or(found.Digest, before.Digest)
	w.writes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.writes, found.Kept))))
	return len(marks) > len(before.Kept) || w.found.Digest != before.Digest
}

// keepLooking tells the managers what is new about a running task. The channel gets a value when it has to be called again.
func (w *worker) keepLooking(ctx context.Context) <-chan time.Time {
	news, again, err := w.look(ctx, true)
	if err != nil && ctx.Err() == nil {
		w.agent.log.Warn("cannot keep the data of a task", "task", w.id, "error", err)
		again = max(again, time.Minute)
	}
	if news && !w.target().Gone {
		w.agent.reports.putNewest(w.update)
	}
	if again == 0 {
		return nil
	}
	return time.After(again)
}

// noteExit adds the end of the process, and the data that it has left, to the next status. The task does not end while that data cannot
// be kept, or its successor would start without it.
func (w *worker) noteExit(ctx context.Context, code int) error {
	if _, _, err := w.look(ctx, false); err != nil {
		w.explain(0, "cannot keep the data of the task: "+err.Error())
		return errdefs.ErrUnavailable.WithMessage(err.Error())
	}
	w.container.State = ContainerExited
	w.setExit(code)
	return nil
}

// written returns the names of the volumes that the task writes to.
func (w *worker) written() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.writes
}

// inherit gives the container of a project's task the files of its predecessor.
func (w *worker) inherit(ctx context.Context) error {
	first := w.assignment().Inherits
	if first == "" || w.container.State != ContainerCreated {
		return nil
	}
	w.agent.mu.Lock()
	others := slices.Collect(maps.Values(w.agent.workers))
	w.agent.mu.Unlock()
	others = slices.DeleteFunc(others, func(o *worker) bool {
		return o == w || o.id != first && o.assignment().Inherits != first || o.current().ContainerStatus == nil
	})
	slices.SortFunc(others, func(a, b *worker) int { return b.assignment().Task.CreatedAt.Compare(a.assignment().Task.CreatedAt) })
	var from []string
	for _, o := range others {
		from = append(from, o.current().ContainerStatus.ContainerID)
	}
	return w.agent.cfg.Runner.Inherit(ctx, w.container.ID, from)
}
