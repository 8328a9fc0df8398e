package server

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/meshd/features/web/storage/message"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/transport/rpc"
)

func newTestServer(t *testing.T) (*Server, *store.Store, *storetest.Proposer) {
	t.Helper()
	s, p := storetest.New()
	n := &store.Node{}
	n.ID = "worker"
	storetest.Create(t, s, p, n)
	return New(Config{
		Store: s, Proposer: p, Logger: slog.New(slog.DiscardHandler),
		Leader: func() (rpc.Caller, string) { return nil, "" }, Confirm: func(context.Context) error { return nil }, First: func() bool { return true },
	}), s, p
}

func call(t *testing.T, h http.HandlerFunc, node string, req any) (status int, body string) {
	t.Helper()
	data, err := json.Marshal(req)
	if err != nil {
		t.Fatal(err)
	}
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(data))
	h(w, r.WithContext(rpc.WithPeer(t.Context(), certs.Identity{NodeID: node, Role: certs.RoleWorker})))
	return w.Code, w.Body.String()
}

func TestWritesAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("stores 100,000 files")
	}
	s, st, p := newTestServer(t)
	large := make([]byte, message.MaxValue+1)
	for _, c := range []struct {
		node string
		req  message.WriteRequest
		want int
	}{
		{"worker", message.WriteRequest{Key: "a/b", Value: large[1:]}, http.StatusOK},
		{"worker", message.WriteRequest{Key: "a/b", Value: large}, http.StatusBadRequest},
		{"worker", message.WriteRequest{Key: "../a"}, http.StatusBadRequest},
		{"worker", message.WriteRequest{Key: strings.Repeat("a", store.MaxFileKey+1)}, http.StatusBadRequest},
		{"removed", message.WriteRequest{Key: "a/b"}, http.StatusForbidden},
	} {
		if status, body := call(t, rpc.Handler(s.handleWrite), c.node, c.req); status != c.want {
			t.Errorf("%s writes %d bytes to %.20s: %d %s", c.node, len(c.req.Value), c.req.Key, status, body)
		}
	}
	storetest.Do(t, st, p, func(tx *store.Tx) {
		for i := range maxFiles - 1 {
			if err := tx.PutFile(fmt.Sprint("many/", i), nil); err != nil {
				t.Fatal(err)
			}
		}
	})
	if status, _ := call(t, rpc.Handler(s.handleWrite), "worker", message.WriteRequest{Key: "new"}); status != http.StatusTooManyRequests {
		t.Errorf("a file beyond the limit: %d", status)
	}
	if status, body := call(t, rpc.Handler(s.handleWrite), "worker", message.WriteRequest{Key: "a/b", Value: []byte("new")}); status != http.StatusOK {
		t.Errorf("a file is replaced at the limit: %d %s", status, body)
	}
	if status, body := call(t, rpc.Handler(s.handleWrite), "worker", message.WriteRequest{Key: "many", Delete: true}); status != http.StatusOK {
		t.Errorf("remove a directory: %d %s", status, body)
	}
	st.View(func(v *store.View) {
		if files, size := v.FileUsage(); files != 1 || size != 3 {
			t.Errorf("%d files with %d bytes remain", files, size)
		}
	})
}

// A leader whose loops start again, for example after one has failed, does not know the locks that it granted before.
func TestNewTableOfLocksWaits(t *testing.T) {
	s, _, _ := newTestServer(t)
	for i, want := range []int{1, 0} {
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- s.Lead(ctx) }()
		for end := time.Now().Add(time.Minute); s.currentLocks() == nil && time.Now().Before(end); <-time.After(time.Millisecond) {
		}
		var reply message.LockReply
		_, body := call(t, rpc.Handler(s.handleLock), "worker", message.LockRequest{Claims: []message.Lock{{Name: "lock", Token: fmt.Sprint(i)}}})
		if err := json.Unmarshal([]byte(body), &reply); err != nil || len(reply.Held) != want {
			t.Errorf("table %d: %s, want %d locks", i+1, body, want)
		}
		cancel()
		<-ended
	}
}

func TestLocksAreLimited(t *testing.T) {
	s, _, _ := newTestServer(t)
	claims := func(n int) (out []message.Lock) {
		for i := range n {
			out = append(out, message.Lock{Name: fmt.Sprint("lock", i), Token: fmt.Sprint("token", i), Held: true})
		}
		return out
	}
	if status, _ := call(t, rpc.Handler(s.handleLock), "worker", message.LockRequest{Claims: claims(1)}); status != http.StatusServiceUnavailable {
		t.Errorf("without a leader: %d", status)
	}
	l := newLocks()
	l.since = time.Now()
	s.setLocks(l)
	for n, want := range map[int]int{message.MaxLocks: http.StatusOK, message.MaxLocks + 1: http.StatusBadRequest} {
		if status, body := call(t, rpc.Handler(s.handleLock), "worker", message.LockRequest{Claims: claims(n)}); status != want {
			t.Errorf("%d locks: %d %s", n, status, body)
		}
	}
	var reply message.LockReply
	_, body := call(t, rpc.Handler(s.handleLock), "worker", message.LockRequest{Claims: []message.Lock{{Name: "another", Token: "t"}}})
	if err := json.Unmarshal([]byte(body), &reply); err != nil || len(reply.Held) != 0 {
		t.Errorf("a node got a lock beyond its limit: %s", body)
	}
	for _, c := range []message.Lock{{Name: "a"}, {Token: "a"}, {Name: strings.Repeat("a", message.MaxName+1), Token: "a"}} {
		if status, _ := call(t, rpc.Handler(s.handleLock), "worker",
			message.LockRequest{Claims: []message.Lock{c}}); status != http.StatusBadRequest {
			t.Errorf("claim %+v: %d", c, status)
		}
	}
}
