package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

const (
	// partSize is the approximate size in bytes of the values in one message of a listing, and partFiles its maximum number of files.
	partSize, partFiles = 1 << 20, 5000
	// maxListings limits concurrent full listings. Further nodes wait.
	maxListings = 16
	// behind is how long a watch waits for this manager to catch up with the node's replica.
	behind = 3 * time.Second
	// maxUnsent is the maximum backlog of a slow node, in bytes. Beyond it, the stream is closed and the node starts over with a
	// listing.
	maxUnsent = 64 << 20
)

var (
	errSlow = errors.New("the node reads too slowly")
	errLost = errors.New("changes were lost")
)

// feed distributes file changes to all streams. The changes form a linked list in which each stream has its own position, so a
// change is garbage collected once all streams have sent it.
type feed struct {
	listings chan struct{} // limits concurrent listings

	mu sync.Mutex
	// next is the placeholder for the next change. It is nil while the feed is not watching the store.
	next *change
}

// change is an encoded Update. The fields are set before ready is closed.
type change struct {
	ready chan struct{}
	line  rpc.Encoded // nil if changes were lost, so that the stream must end
	index uint64
	next  *change

	before int // total size of all earlier lines in bytes; set at creation
}

func newFeed() feed { return feed{listings: make(chan struct{}, maxListings)} }

func (f *feed) run(ctx context.Context, s *store.Store) error {
	for ctx.Err() == nil {
		w := s.Watch(nil)
		f.reset(&change{ready: make(chan struct{})})
		f.follow(ctx, w)
		f.reset(nil)
		w.Close()
	}
	return nil
}

// reset ends all streams and sets the placeholder at which new streams start.
func (f *feed) reset(next *change) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.next != nil {
		close(f.next.ready)
	}
	f.next = next
}

func (f *feed) current() *change {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next
}

// follow publishes changes until the watcher loses some, or ctx ends.
func (f *feed) follow(ctx context.Context, w *store.Watcher) {
	for {
		select {
		case <-ctx.Done():
			return
		case c, open := <-w.C:
			if !open {
				return
			}
			u, err := updateOf(*c)
			if err != nil {
				return // the streams restart with a full listing
			}
			if u.Index != 0 && !f.publish(u) {
				return
			}
		}
	}
}

// checkSpeed returns errSlow if the stream at position at has too large a backlog, which it keeps in memory.
func (f *feed) checkSpeed(at *change) error {
	if next := f.current(); next != nil && next.before-at.before > maxUnsent {
		return errSlow
	}
	return nil
}

func (f *feed) publish(u message.Update) bool {
	line, err := rpc.Encode(u)
	if err != nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	done := f.next
	f.next = &change{ready: make(chan struct{}), before: done.before + len(line)}
	done.line, done.index, done.next = line, u.Index, f.next
	close(done.ready)
	return true
}

// updateOf returns the changes of files in a commit. The Index is zero if there are none.
func updateOf(c store.Commit) (u message.Update, err error) {
	for _, e := range c.Events {
		if old, was := store.FileOf(e.Old); was {
			u.Index, u.Removed = c.Index, append(u.Removed, old.Key)
		}
		if next, is := store.FileOf(e.New); is {
			file, err := messageOf(next, 0)
			if err != nil {
				return u, err
			}
			u.Index, u.Files = c.Index, append(u.Files, file)
		}
	}
	// A file that was replaced remains, also if another object contains it now.
	u.Removed = slices.DeleteFunc(u.Removed, func(key string) bool {
		return slices.ContainsFunc(u.Files, func(f message.File) bool { return f.Key == key })
	})
	return u, nil
}

// messageOf converts a file to a message. It omits the value if the file has not changed after the index since.
func messageOf(f store.File, since uint64) (message.File, error) {
	out := message.File{Key: f.Key, Version: f.Version, Modified: f.Modified, Known: f.Version <= since}
	if out.Known {
		return out, nil
	}
	var err error
	out.Value, err = f.Value()
	return out, err
}

// handleWatch sends all files, and then each change.
func (s *Server) handleWatch(w http.ResponseWriter, r *http.Request) {
	var req message.WatchRequest
	err := rpc.Read(r, &req)
	if err == nil {
		err = s.admit(r.Context(), allFilesCost)
	}
	node, end := rpc.Peer(r.Context()).NodeID, func() {}
	if err == nil {
		end, err = s.watching.begin(node)
	}
	if err != nil {
		rpc.Fail(w, err)
		return
	}
	defer end()
	if s.awaitIndex(r.Context(), req.Since, behind) != nil { // after maxBehind attempts, the client requests all files instead
		rpc.Fail(w, rpc.Errorf(errdefs.ErrFailedPrecondition, "this manager does not have the changes up to %d", req.Since))
		return
	}
	if s.feed.current() == nil {
		rpc.Fail(w, rpc.Errorf(errdefs.ErrUnavailable, "this manager is starting or stopping"))
		return
	}
	to := rpc.NewSender(w)
	index, at, err := s.list(r.Context(), to, req.Since)
	if err == nil {
		err = s.follow(r.Context(), to, index, at)
	}
	s.cfg.Logger.Debug("certificate storage disconnected", "node", node, "reason", err)
}

// follow streams changes, starting at position at and skipping those up to index.
func (s *Server) follow(ctx context.Context, to *rpc.Sender, index uint64, at *change) error {
	for ; ; at = at.next {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-at.ready:
		}
		switch {
		case at.line == nil:
			return errLost
		case !s.isMember(rpc.Peer(ctx).NodeID):
			return errors.New("the node has left the swarm")
		case at.index <= index:
			continue
		}
		if err := cmp.Or(to.SendEncoded(at.line), s.feed.checkSpeed(at)); err != nil {
			return err
		}
	}
}

// list sends all files, omitting values that the receiver already has. It returns the index of the listing, and a feed position
// that precedes all later changes.
func (s *Server) list(ctx context.Context, to *rpc.Sender, since uint64) (index uint64, at *change, err error) {
	if err := to.Send(message.Update{All: true}); err != nil { // the caller is waiting for the response to start
		return 0, nil, err
	}
	select {
	case s.feed.listings <- struct{}{}:
		defer func() { <-s.feed.listings }()
	case <-ctx.Done():
		return 0, nil, ctx.Err()
	}
	if at = s.feed.current(); at == nil { // read before the files, so that no change is missed
		return 0, nil, errLost
	}
	var files []store.File
	s.cfg.Store.View(func(v *store.View) { files, index = v.Files(), v.Index() })
	part, size := message.Update{All: true}, 0
	for _, f := range files {
		file, err := messageOf(f, since)
		if err != nil {
			return 0, nil, err
		}
		part.Files, size = append(part.Files, file), size+len(file.Value)
		if size < partSize && len(part.Files) < partFiles {
			continue
		}
		if err := cmp.Or(to.Send(part), s.feed.checkSpeed(at)); err != nil {
			return 0, nil, err
		}
		part.Files, size = nil, 0
	}
	part.Index = index
	return index, at, to.Send(part)
}
