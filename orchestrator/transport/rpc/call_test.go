package rpc

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/meshd/meshd/certs"
	"github.com/meshd/meshd/certs/certstest"
)

// The budget of a node applies to all its connections. The test uses TCP, because callers wait
// for each other's writes, for which virtual time does not advance.
func TestRequestsOfNodeShareBudget(t *testing.T) {
	r := newRig(t)
	var reading atomic.Int64
	release := make(chan struct{})
	r.server.Handle("/report", func(w http.ResponseWriter, req *http.Request) {
		var in note
		if err := Read(req, &in); err != nil {
			Fail(w, err)
			return
		}
		reading.Add(1)
		<-release
		Reply(w, nil)
	}, certs.RoleWorker)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // callTimeout is too short for a busy machine
	defer cancel()
	calls := 24
	if testing.Short() {
		calls = workerMemory/(2<<20) + 2
	}
	answers := make(chan error, calls)
	k := certstest.Keeper(t, r.ca, t.TempDir(), "w", certs.RoleWorker)
	var clients [3]*Client
	for i := range clients { // one connection each
		clients[i] = NewClient(k)
		defer clients[i].Close()
	}
	large := note{strings.Repeat("x", 2<<20-100)}
	for i := range calls {
		go func() { answers <- clients[i%len(clients)].Call(ctx, r.addr, "/report", large, nil) }()
	}
	for end := time.Now().Add(2 * time.Minute); int(reading.Load())+len(answers) < calls; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Error("some requests were neither read nor rejected")
			break
		}
	}
	if n := reading.Load(); n == 0 || n > workerMemory/(2<<20) {
		t.Errorf("%d requests of 2 MiB at a time", n)
	}
	close(release)
	for range calls {
		if err := <-answers; err != nil && !errdefs.IsUnavailable(err) {
			t.Error(err)
		}
	}
	noError(t, clients[0].Call(ctx, r.addr, "/report", large, nil))
}

func TestLateBodyIsNoInvalidRequest(t *testing.T) {
	req := httptest.NewRequest(http.MethodPost, "/", iotest.ErrReader(os.ErrDeadlineExceeded))
	if err := Read(req, new(note)); !errdefs.IsUnavailable(err) {
		t.Errorf("got %v, want an error after which callers try again", err)
	}
}
