package storage

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/orchestrator/volumes/kept"
)

// maxBindEntries limits a search in a bind mount. A larger directory counts as data, since another node hardly has the same.
const maxBindEntries = 100_000

// Watch finds where a task's container has written. Looks that find nothing new do not ask the engine.
type Watch struct {
	store *Store
	// writes matches what the container has written, and labels are those for its kept volumes.
	writes search
	labels map[string]string
	// open has the volumes without data so far, by the names that they would keep. binds are the paths that may have data.
	open  map[string]container.MountPoint
	binds []container.MountPoint
	// checked has the names in open that were on trial when the Watch began.
	checked map[string]bool
	locks   lockWatch
	found   agent.Findings
}

// NewWatch returns the Watch of a container that has been started.
func (st *Store) NewWatch(c container.InspectResponse) *Watch {
	w := &Watch{
		store: st, labels: volumes.KeptLabels(c.Config.Labels), open: keepable(c),
		writes: search{modified: engineTime(c.Created), born: engineTime(c.State.StartedAt)}, locks: lockWatch{container: c.ID},
		checked: map[string]bool{},
	}
	maps.DeleteFunc(w.open, func(_ string, m container.MountPoint) bool { return !visible(m.Source) })
	for _, m := range c.Mounts {
		asked := slices.ContainsFunc(c.HostConfig.Mounts, func(o mount.Mount) bool {
			return kept.MayBindData(o) && path.Clean(o.Target) == path.Clean(m.Destination)
		})
		if asked && !Below(m.Source, st.MemoryDir) {
			w.binds = append(w.binds, m)
		}
	}
	for _, m := range slices.AppendSeq(slices.Clone(w.binds), maps.Values(w.open)) {
		w.writes.hideMountPoints(m, c.Mounts)
	}
	return w
}

// engineTime returns the zero time for a text that is not set.
func engineTime(text string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, text)
	return at
}

// Look implements agent.DataWatch. A volume that the task's service keeps already needs no data.
func (w *Watch) Look(ctx context.Context, t protocol.Assignment) (agent.Findings, error) {
	assigned := func(name string) bool {
		return slices.ContainsFunc(t.Volumes, func(v protocol.TaskVolume) bool { return v.Name == name })
	}
	for name, m := range w.open {
		if err := w.keepVolume(ctx, name, m, assigned(name)); err != nil {
			return w.found, err
		}
	}
	anchor := t.Watch.Anchor
	unpinned := anchor != "" && len(w.binds) > 0 && !slices.Contains(w.found.Kept, anchor)
	if unpinned && (assigned(anchor) || slices.ContainsFunc(w.binds, w.hasWritten)) {
		_, err := w.store.InspectVolume(ctx, anchor)
		if errdefs.IsNotFound(err) {
			err = w.store.CreateVolume(ctx, anchor, VolumeSpec{Labels: w.labels})
		}
		if err != nil {
			return w.found, err
		}
		w.found.Kept, unpinned = append(w.found.Kept, anchor), false
	}
	var mayLock bool
	var err error
	if t.Watch.Locks && w.found.Locker == nil {
		w.found.Locker, mayLock, err = w.locks.look(ctx, w.store)
	}
	w.found.Open = len(w.open) > 0 || unpinned || mayLock
	return w.found, err
}

// keepVolume moves a volume from open to the findings if it has data or is wanted.
func (w *Watch) keepVolume(ctx context.Context, name string, m container.MountPoint, wanted bool) error {
	if !wanted && !w.hadData(ctx, name, m) && !w.writes.finds(m.Source) {
		return nil
	}
	if m.Name != name {
		if err := w.store.adopt(ctx, m, name, w.labels); err != nil {
			return err
		}
	}
	w.found.Kept = append(w.found.Kept, name)
	delete(w.open, name)
	return nil
}

// hadData reports whether a volume had data before this Watch began.
func (w *Watch) hadData(ctx context.Context, name string, m container.MountPoint) bool {
	if m.Name != name {
		return w.store.adoptionOf(m).Name != ""
	}
	if w.checked[name] {
		return false
	}
	v, err := w.store.InspectVolume(ctx, name)
	w.checked[name] = err == nil
	return err == nil && !onTrial(v)
}

// hasWritten reports whether a bind mount has new data on this node's own disk.
func (w *Watch) hasWritten(m container.MountPoint) bool {
	if NetworkPath(m.Source, false) != "" {
		return false
	}
	s := w.writes
	s.limit, s.ignore = maxBindEntries, func(file string) bool { return kept.IsLog(m.Destination+file) || kept.IsLog(m.Source+file) }
	return s.finds(m.Source)
}
