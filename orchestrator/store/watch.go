package store

import (
	"context"
	"fmt"
	"reflect"
	"time"
)

// Event is an applied change. Old is nil for Create, and New is nil for Remove.
type Event struct {
	Action Action
	Old    Object
	New    Object
}

// Object returns the newest version of the object.
func (e Event) Object() Object {
	if e.New != nil {
		return e.New
	}
	return e.Old
}

// Unchanged reports whether an update of a node changes nothing but its version. Managers make such
// updates so that transactions conflict, as often as containers are attached.
func (e Event) Unchanged() bool {
	old, was := e.Old.(*Node)
	next, is := e.New.(*Node)
	if !was || !is {
		return false
	}
	same := *old
	same.Meta = next.Meta
	return reflect.DeepEqual(&same, next)
}

// Commit contains the changes of a batch.
type Commit struct {
	Index uint64
	// Time is when the batch was created, by the clock of the manager that created it.
	Time   time.Time
	Events []Event
}

// watchBuffer is the number of commits that a watcher may be behind before it is closed. A leader has
// dozens of watchers, so they share each commit. shortBuffer is the limit for WatchShort.
const watchBuffer, shortBuffer = 4096, 16

// Watcher receives the commits in order on C. If C is closed before Close was called, the
// watcher was too slow or the state was replaced, and the caller has to read the state again.
type Watcher struct {
	C     <-chan *Commit
	c     chan *Commit
	store *Store
}

// Close stops the watcher.
func (w *Watcher) Close() {
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	w.store.closeLocked(w)
}

// Watch calls fn, which may be nil, with the current state and returns a watcher that receives
// all commits after this state.
func (s *Store) Watch(fn func(*View)) *Watcher { return s.watch(fn, watchBuffer) }

// WatchShort is a Watch for requests, of which there may be many. It needs little memory and is
// closed earlier. The caller has to read the state again after any change.
func (s *Store) WatchShort(fn func(*View)) *Watcher { return s.watch(fn, shortBuffer) }

// WatchCopy is a Watch for calls of fn that take long. The store can be read and written meanwhile, because fn gets a copy of the
// state. The copy remains valid, for a single goroutine. Only one call runs at a time: a new leader that read the state in all
// loops at once would have no processor left for raft's heartbeats, and would lose its leadership again.
func (s *Store) WatchCopy(fn func(*View)) *Watcher {
	s.copying.Lock()
	defer s.copying.Unlock()
	var state *View
	w := s.Watch(func(v *View) { state = v.Whole().copy().within(s.scope) })
	defer func() {
		if p := recover(); p != nil {
			w.Close()
			panic(p)
		}
	}()
	fn(state)
	return w
}

func (s *Store) watch(fn func(*View), buffer int) *Watcher {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := make(chan *Commit, buffer)
	w := &Watcher{C: c, c: c, store: s}
	if fn != nil {
		fn(s.view.within(s.scope)) // if it panics, there is no watcher that nobody closes
	}
	s.watchers[w] = struct{}{}
	return w
}

// Await waits until cond returns true or ctx ends.
func (s *Store) Await(ctx context.Context, cond func(*View) bool) error {
	for ok := false; ; {
		w := s.WatchShort(func(v *View) { ok = cond(v) })
		for open := true; open && !ok; {
			select {
			case _, open = <-w.C:
				s.View(func(v *View) { ok = cond(v) })
			case <-ctx.Done():
				w.Close()
				return fmt.Errorf("wait for the swarm's state: %w", ctx.Err())
			}
		}
		w.Close()
		if ok {
			return nil
		}
	}
}

// catchUpTime is how long AwaitNode waits. It is shorter than the time that nodes wait for the first message of a session.
const catchUpTime = 3 * time.Second

// AwaitNode reports whether a node is in the swarm. It gives the store some time, because this manager may lag or have just
// started. Only a node on the blocklist is known to be removed.
func (s *Store) AwaitNode(ctx context.Context, id string) (member bool) {
	known := func(v *View) bool {
		member = v.Node(id) != nil
		return member || v.Blocked(id)
	}
	decided := false
	if s.View(func(v *View) { decided = known(v) }); decided { // without the cost of a watcher
		return member
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	return s.Await(ctx, known) == nil && member
}

func (s *Store) notifyLocked(c Commit) {
	for w := range s.watchers {
		select {
		case w.c <- &c:
		default:
			s.closeLocked(w)
		}
	}
}

func (s *Store) closeAllLocked() {
	for w := range s.watchers {
		s.closeLocked(w)
	}
}

func (s *Store) closeLocked(w *Watcher) {
	if _, ok := s.watchers[w]; ok {
		delete(s.watchers, w)
		close(w.c)
	}
}
