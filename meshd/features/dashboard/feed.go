package dashboard

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/internal/tick"
	"github.com/meshd/meshd/orchestrator/store"
)

const (
	// updateInterval is the shortest time between two updates.
	updateInterval = 250 * time.Millisecond
	// idleShare limits the CPU time spent on updates in a busy cluster. After an update, the feed pauses for this multiple of the
	// time that the update took.
	idleShare = 4
	// slowInterval is the update interval for objects that are expensive to compute, or that change with time alone.
	slowInterval = 5 * time.Second
	// leaderInterval is how often a feed asks for the leader, which the store does not record.
	leaderInterval = 500 * time.Millisecond
	// chunk is the number of objects that are read at a time, so that the store is not locked for long.
	chunk = 50
)

// Changes is an update for a client. If All is set, Objects is the full state and replaces the client's copy.
type Changes struct {
	All     bool                       `json:"-"`
	Objects map[string]json.RawMessage `json:"objects"`
	Gone    []string                   `json:"gone,omitempty"`
	// Time is when the update was sent, in Unix milliseconds. The page uses it instead of the browser's clock.
	Time int64 `json:"time,omitempty"`
}

// feed keeps the objects of a topic up to date while the topic has at least one stream.
type feed struct {
	from  Source
	topic Topic
	live  *Live
	stop  func() // stops the feed's goroutine and waits for it
	// Only the feed's goroutine uses reader and summary. The reader has no view between two reads.
	reader  Reader
	summary summary

	mu      sync.Mutex
	streams map[*Stream]struct{}
	objects map[string]json.RawMessage // nil until the first read
}

func startFeed(from Source, t Topic, l *Live) *feed {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	f := &feed{from: from, topic: t, live: l, streams: map[*Stream]struct{}{}, stop: func() { cancel(); <-done }}
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			f.follow(ctx)
		}
	}()
	return f
}

// follow reads all objects and then watches for changes. It returns when ctx ends, the leader changes or the store closes the
// watcher. In the last two cases, the caller must call it again to reread the state.
func (f *feed) follow(ctx context.Context) {
	w := f.from.Store().Watch(nil)
	defer w.Close()
	now, later := keySet{}, keySet{}
	began := time.Now()
	f.reader, f.summary = Reader{Config: &f.live.Config}, summary{}
	f.reader.Leader, _ = f.from.Leader()
	if f.reader.Leader == "" {
		f.reader.StaleSince = began.Add(-f.from.Leaderless())
	}
	f.replace(f.read(f.topic.keys(f.from.Store()), later))
	next := time.NewTimer(pauseAfter(began))
	defer next.Stop()
	slow := time.NewTicker(slowInterval)
	defer slow.Stop()
	leader := time.NewTicker(leaderInterval)
	defer leader.Stop()
	for resting := true; ; {
		select {
		case <-ctx.Done():
			return
		case c, open := <-w.C:
			if !open {
				return
			}
			for _, e := range c.Events {
				f.topic.changed(e, now, later)
				f.topic.reachChanged(f.from.Store(), e, now)
			}
		case <-next.C:
			resting = false
		case <-slow.C:
			maps.Copy(now, later)
			clear(later)
		case <-leader.C:
			if is, _ := f.from.Leader(); is != f.reader.Leader {
				return
			}
		}
		if !resting && len(now) > 0 {
			began := time.Now()
			f.update(f.read(slices.Collect(maps.Keys(now)), later))
			clear(now)
			next.Reset(pauseAfter(began))
			resting = true
		}
	}
}

// pauseAfter returns how long to wait after an update.
func pauseAfter(began time.Time) time.Duration {
	return max(updateInterval, idleShare*time.Since(began))
}

// read returns the objects for keys as JSON, with nil for those that do not exist. It adds the keys of objects that can change with
// time alone to later.
func (f *feed) read(keys []string, later keySet) map[string]json.RawMessage {
	objects := make(map[string]any, len(keys))
	if slices.Contains(keys, allProblems) {
		keys = append(keys, f.readProblems(objects)...)
		later.add(allProblems) // it depends on everything while it is not stored
	}
	for part := range slices.Chunk(keys, chunk) {
		f.from.Store().View(func(v *store.View) {
			r := f.reader
			r.View = v
			for _, k := range part {
				objects[k] = r.Object(k)
				f.summary.note(k, objects[k])
			}
		})
	}
	if f.topic == (Topic{}) {
		maps.Copy(objects, f.summary.objects(f.reader.Problems, f.reader.Leader != ""))
	}
	out := make(map[string]json.RawMessage, len(objects))
	for k, o := range objects {
		out[k] = nil
		if o != nil {
			out[k], _ = json.Marshal(o) // these types always encode
		}
		if dependsOnOthers(o) {
			later.add(k)
		}
	}
	return out
}

// dependsOnOthers reports whether an object can change without an event of its own. An address depends on all nodes, and a drain on
// volumes, addresses and time.
func dependsOnOthers(object any) bool {
	_, isAddress := object.(Address)
	n, isNode := object.(Node)
	return isAddress || isNode && n.Availability == swarm.NodeAvailabilityDrain
}

// replace sets all objects.
func (f *feed) replace(all map[string]json.RawMessage) {
	maps.DeleteFunc(all, func(_ string, o json.RawMessage) bool { return o == nil })
	f.mu.Lock()
	defer f.mu.Unlock()
	f.objects = all
	for s := range f.streams {
		s.all = true
		tick.Wake(s.wake)
	}
}

// update sets some objects, and removes those that are nil.
func (f *feed) update(some map[string]json.RawMessage) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for k, o := range some {
		if bytes.Equal(f.objects[k], o) {
			delete(some, k)
			continue
		}
		if f.objects[k] = o; o == nil {
			delete(f.objects, k)
		}
	}
	if len(some) == 0 {
		return
	}
	for s := range f.streams {
		for k := range some {
			s.changed.add(k)
		}
		tick.Wake(s.wake)
	}
}

func (f *feed) join(s *Stream) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s.changed = keySet{}
	f.streams[s] = struct{}{}
}

// leave removes a stream, and reports whether it was the last one.
func (f *feed) leave(s *Stream) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.streams, s)
	return len(f.streams) == 0
}

// take returns the pending changes of a stream, or false if there are none.
func (f *feed) take(s *Stream) (Changes, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.objects == nil || !s.all && len(s.changed) == 0 {
		return Changes{}, false
	}
	u := Changes{All: s.all}
	if s.all {
		u.Objects = maps.Clone(f.objects)
	} else {
		u.Objects = map[string]json.RawMessage{}
		for k := range s.changed {
			if o := f.objects[k]; o != nil {
				u.Objects[k] = o
			} else {
				u.Gone = append(u.Gone, k)
			}
		}
		slices.Sort(u.Gone)
	}
	s.all = false
	clear(s.changed)
	return u, true
}
