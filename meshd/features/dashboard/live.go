package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/meshd/meshd/meshd/report"
	"github.com/meshd/meshd/orchestrator/store"
)

// Config is what a Live needs besides the cluster's state.
type Config struct {
	// Version is meshd's version on this manager.
	Version string
	// Remains returns what is still on a drained node.
	Remains func(*store.View, *store.Node) []report.Remnant
}

// Live streams the cluster state to clients. Clients of the same topic share one feed.
type Live struct {
	Config

	mu    sync.Mutex
	feeds map[feedKey]*feed
}

// Source is a manager's control plane.
type Source interface {
	Store() *store.Store
	// Leader returns the raft leader, or empty strings if there is none.
	Leader() (nodeID, addr string)
	// Leaderless returns for how long this manager has had no leader.
	Leaderless() time.Duration
	// Trouble returns why this manager cannot write to its disk, or nil if it can.
	Trouble() error
}

// feedKey contains the store, because a node gets a new one when it joins another cluster.
type feedKey struct {
	store *store.Store
	topic Topic
}

// Follow returns a stream of a topic. The caller must close it.
func (l *Live) Follow(from Source, topic Topic) *Stream {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := feedKey{from.Store(), topic}
	f := l.feeds[k]
	if f == nil {
		f = startFeed(from, topic, l)
		if l.feeds == nil {
			l.feeds = map[feedKey]*feed{}
		}
		l.feeds[k] = f
	}
	s := &Stream{live: l, key: k, feed: f, wake: make(chan struct{}, 1), all: true}
	f.join(s)
	return s
}

// Stream is one client's subscription to a topic. Updates for a slow client are coalesced: each has the latest state of every
// object that changed since the previous one.
type Stream struct {
	live *Live
	key  feedKey
	feed *feed
	wake chan struct{}
	// Guarded by feed.mu. all is set if the client needs the full state. Otherwise changed holds the keys to send.
	all     bool
	changed keySet
}

// Next waits for the next update.
func (s *Stream) Next(ctx context.Context) (Changes, error) {
	for {
		if u, ok := s.feed.take(s); ok {
			return u, nil
		}
		select {
		case <-ctx.Done():
			return Changes{}, ctx.Err()
		case <-s.wake:
		}
	}
}

// Close ends the stream. If it is the last stream of its topic, Close stops the feed and waits for it.
func (s *Stream) Close() {
	s.live.mu.Lock()
	last := s.feed.leave(s)
	if last {
		delete(s.live.feeds, s.key)
	}
	s.live.mu.Unlock()
	if last {
		s.feed.stop()
	}
}
