package server

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
	"github.com/meshd/meshd/test/support/eventually"
)

// Waiting lock requests use memory on the leader that other requests from the same manager also need.
func TestWaitingRequestsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, st, p := newTestServer(t)
		other := &store.Node{}
		other.ID = "other"
		storetest.Create(t, st, p, other)
		l := newLocks()
		l.since = time.Now()
		l.holdLocked("lock", "other", "its token")
		s.setLocks(l)
		ask := func(node string) int {
			status, _ := call(t, rpc.Handler(s.handleLock), node, message.LockRequest{
				Claims: []message.Lock{{Name: "lock", Token: "t"}}, Wait: time.Second,
			})
			return status
		}
		for range 2 { // requests that have ended do not count
			const requests = 20
			var accepted atomic.Int64
			var all sync.WaitGroup
			for range requests {
				all.Go(func() {
					if ask("worker") == http.StatusOK {
						accepted.Add(1)
					}
				})
			}
			synctest.Wait()
			if status := ask("other"); status != http.StatusOK {
				t.Errorf("another node: %d", status)
			}
			all.Wait()
			if accepted.Load() != maxRunning {
				t.Errorf("%d of %d requests waited at a time, want %d", accepted.Load(), requests, maxRunning)
			}
		}
	})
}

// cpuTime returns the processor time that this process has used. It does not advance while other processes run.
func cpuTime(t *testing.T) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// Cleaning up after a request must be fast, because it holds the mutex of the lock table.
func TestManyClaimsForOneLock(t *testing.T) {
	l := newLocks()
	req := message.LockRequest{Claims: slices.Repeat([]message.Lock{{Name: "lock", Token: "t"}}, message.MaxLocks)}
	waiting := make([]chan struct{}, 100)
	for i := range waiting {
		waiting[i] = make(chan struct{}, 1)
		l.begin("worker", req, waiting[i])
	}
	began := cpuTime(t)
	for i, granted := range waiting {
		l.forget(req, granted)
		if took := cpuTime(t) - began; took > 10*time.Second {
			t.Fatalf("%d requests ended within %s", i+1, took)
		}
	}
	if len(l.waiting) != 0 {
		t.Errorf("%d locks are still waited for", len(l.waiting))
	}
}

// The store is locked while a manager scans all files.
func TestRequestsForAllFilesAreLimited(t *testing.T) {
	const first = callsBurst / allFilesCost
	for name, send := range map[string]func(t *testing.T, s *Server, i int) int{
		"remove a directory": func(t *testing.T, s *Server, i int) int {
			status, _ := call(t, rpc.Handler(s.handleWrite), "worker", message.WriteRequest{Key: fmt.Sprint("missing", i), Delete: true})
			return status
		},
		"watch": func(t *testing.T, s *Server, _ int) int {
			status, _ := call(t, s.handleWatch, "worker", message.WatchRequest{}) // ends at once, because the feed does not run
			return status
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _, _ := newTestServer(t)
			began := time.Now()
			for i := range first + 10 {
				if status := send(t, s, i); status == http.StatusTooManyRequests {
					t.Errorf("%s: request %d is refused", name, i)
				}
			}
			if took := time.Since(began); took < 5*time.Second || took > 15*time.Second {
				t.Errorf("%s: 10 requests after the first %d took %s", name, first, took)
			}
		})
	}
}

// reader is a node that reads a stream of Updates.
type reader struct {
	*httptest.ResponseRecorder
	lines atomic.Int64
	pause atomic.Pointer[sync.Mutex] // held while the node does not read
}

func (r *reader) Write(p []byte) (int, error) {
	if m := r.pause.Load(); m != nil {
		m.Lock()
		defer m.Unlock()
	}
	r.lines.Add(1)
	return len(p), nil
}

// watchFiles opens a stream for the node "worker". ended is closed when the stream has ended.
func watchFiles(t *testing.T, s *Server) (r *reader, ended chan struct{}) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	running := make(chan error)
	go func() { running <- s.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-running })
	eventually.True(t, "the feed", func() bool { return s.feed.current() != nil })
	r, ended = &reader{ResponseRecorder: httptest.NewRecorder()}, make(chan struct{})
	req := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("{}"))
	req = req.WithContext(rpc.WithPeer(ctx, certs.Identity{NodeID: "worker", Role: certs.RoleWorker}))
	go func() {
		defer close(ended)
		s.handleWatch(r, req)
	}()
	eventually.True(t, "the first files", func() bool { return r.lines.Load() == 2 })
	return r, ended
}

func awaitEnd(t *testing.T, ended <-chan struct{}) {
	t.Helper()
	select {
	case <-ended:
	case <-time.After(time.Minute):
		t.Fatal("the stream has not ended")
	}
}

// Changes stay in the manager's memory until all nodes have them.
func TestSlowNodesAreDisconnected(t *testing.T) {
	s, st, p := newTestServer(t)
	r, ended := watchFiles(t, s)
	var reading sync.Mutex
	reading.Lock()
	r.pause.Store(&reading)
	files := int64(maxUnsent/message.MaxValue + 10)
	if testing.Short() {
		files = 10
	}
	for i := range files {
		storetest.Do(t, st, p, func(tx *store.Tx) {
			if err := tx.PutFile(fmt.Sprint("file", i%10), slices.Repeat([]byte{byte(i)}, message.MaxValue)); err != nil {
				t.Fatal(err)
			}
		})
	}
	if testing.Short() { // the rest of the backlog is only counted
		eventually.True(t, "the first change", func() bool { return s.feed.current().before > 0 })
		s.feed.mu.Lock()
		s.feed.next.before += maxUnsent
		s.feed.mu.Unlock()
	}
	eventually.True(t, "the changes", func() bool { return s.feed.current().before > maxUnsent })
	reading.Unlock()
	awaitEnd(t, ended)
	if n := r.lines.Load(); n > files/2 {
		t.Errorf("%d of %d changes were kept for a slow node", n, files)
	}
}

// A node that leaves before its first session keeps its certificate, and may keep its stream open.
func TestNodesThatLeftGetNoFiles(t *testing.T) {
	s, st, p := newTestServer(t)
	r, ended := watchFiles(t, s)
	put := func(value string) {
		storetest.Do(t, st, p, func(tx *store.Tx) {
			if err := tx.PutFile("key", []byte(value)); err != nil {
				t.Fatal(err)
			}
		})
	}
	put("one")
	eventually.True(t, "a change", func() bool { return r.lines.Load() == 3 })
	storetest.Do(t, st, p, func(tx *store.Tx) { tx.Remove(tx.Node("worker")) })
	put("two")
	awaitEnd(t, ended)
	if n := r.lines.Load(); n != 3 {
		t.Errorf("%d more messages were sent", n-3)
	}
}
