package journal

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/meshd/meshd/orchestrator/store"
)

// maxEntries is the number of events that a journal keeps. Docker keeps 256.
const maxEntries = 2048

// Entry is an event with the raft index of its commit.
type Entry struct {
	Index uint64
	// Stack is that of a service, a network, a secret or a config at the time of the event.
	Stack string
	events.Message
}

// Journal holds the latest events of one replica.
type Journal struct {
	store *store.Store
	watch *store.Watcher
	// objects holds the objects with events, as of the last commit. They show what a
	// snapshot of another manager has changed.
	objects map[string]store.Object

	mu      sync.Mutex
	entries []Entry
	index   uint64        // of the last processed commit
	updated chan struct{} // closed when index changes
}

// New returns a journal that records all changes from now on. They are queued until Run is
// called.
func New(s *store.Store) *Journal {
	j := &Journal{store: s, objects: map[string]store.Object{}, updated: make(chan struct{})}
	j.watch = s.Watch(func(v *store.View) {
		for _, o := range eventObjects(v) {
			j.objects[keyOf(o)] = o
		}
		j.index = v.Changed()
	})
	return j
}

// Run records changes until ctx is done.
func (j *Journal) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			j.watch.Close()
			return nil
		case commit, open := <-j.watch.C:
			if open {
				j.record(*commit)
			} else {
				j.catchUp()
			}
		}
	}
}

// After returns the recorded events after a raft index, the index up to which the journal
// is complete, and a channel that is closed when this index changes.
func (j *Journal) After(index uint64) (entries []Entry, upTo uint64, more <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	from, _ := slices.BinarySearchFunc(j.entries, index, func(e Entry, index uint64) int {
		if e.Index <= index {
			return -1
		}
		return 1
	})
	return slices.Clone(j.entries[from:]), j.index, j.updated
}

// UpTo waits until the journal contains all commits up to a raft index.
func (j *Journal) UpTo(ctx context.Context, index uint64) error {
	for {
		_, upTo, more := j.After(index)
		if upTo >= index {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-more:
		}
	}
}

// record appends the events of a commit.
func (j *Journal) record(c store.Commit) {
	var entries []Entry
	for _, e := range c.Events {
		entries = append(entries, volumeEntries(e, c.Index, c.Time)...)
		entries = append(entries, lossEntries(e, c.Index, c.Time)...)
		entries = append(entries, addressEntries(e, c.Index, c.Time)...)
		o := e.Object()
		m, ok := newMessage(e, c.Time)
		if !ok {
			continue
		}
		if j.objects[keyOf(o)] = o; e.Action == store.Remove {
			delete(j.objects, keyOf(o))
		}
		entries = append(entries, Entry{c.Index, stackOf(o), m})
	}
	j.add(entries, c.Index)
}

// catchUp records the changes that the journal missed after its watcher was closed, because
// a snapshot of another manager was restored or the journal lagged. The snapshot with which
// a replica starts causes no events.
func (j *Journal) catchUp() {
	var missed []store.Event
	var index uint64
	j.watch = j.store.Watch(func(v *store.View) {
		now := map[string]store.Object{}
		for _, o := range eventObjects(v) {
			now[keyOf(o)] = o
			switch old := j.objects[keyOf(o)]; {
			case old == nil:
				missed = append(missed, store.Event{Action: store.Create, New: o})
			case store.Version(old) != store.Version(o):
				missed = append(missed, store.Event{Action: store.Update, Old: old, New: o})
			}
		}
		for id, o := range j.objects {
			if now[id] == nil {
				missed = append(missed, store.Event{Action: store.Remove, Old: o})
			}
		}
		j.objects, index = now, v.Changed()
	})
	if j.index == 0 {
		missed = nil
	}
	var entries []Entry
	for _, e := range missed {
		if m, ok := newMessage(e, time.Now()); ok {
			entries = append(entries, Entry{index, stackOf(e.Object()), m})
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.TimeNano, b.TimeNano) })
	j.add(entries, index)
}

func (j *Journal) add(entries []Entry, index uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.entries = append(j.entries, entries...)
	if n := len(j.entries) - maxEntries; n > 0 {
		j.entries = j.entries[n:] // append drops the others when it grows the slice
	}
	j.index = index
	close(j.updated)
	j.updated = make(chan struct{})
}

// eventObjects returns the objects for which there are events.
func eventObjects(v *store.View) []store.Object {
	var out []store.Object
	out = appendAll(out, v.Nodes())
	out = appendAll(out, v.Services())
	out = appendAll(out, v.Networks())
	out = appendAll(out, v.Secrets())
	return appendAll(out, v.Configs())
}

func appendAll[T store.Object](out []store.Object, all []T) []store.Object {
	for _, o := range all {
		out = append(out, o)
	}
	return out
}

// keyOf returns a key that is unique among objects of all kinds.
func keyOf(o store.Object) string { return string(o.Kind()) + "/" + o.Key() }
