package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/semaphore"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// sender responds to each request with the stream that it writes.
type sender func(ctx context.Context, w io.Writer)

func (s sender) RoundTrip(r *http.Request) (*http.Response, error) {
	out, in := io.Pipe()
	context.AfterFunc(r.Context(), func() { in.CloseWithError(r.Context().Err()) })
	go func() {
		s(r.Context(), in)
		if r.Context().Err() == nil {
			in.Close()
		}
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: out}, nil
}

func task(id string) *store.Task {
	t := &store.Task{}
	t.ID, t.NodeID = id, "n1"
	return t
}

// A node that only sends heartbeats must not delay the logs of other nodes for ever.
func TestLineTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Collector{calls: &calls{}, Nodes: sender(func(ctx context.Context, w io.Writer) {
			for ctx.Err() == nil {
				fmt.Fprintln(w, "{}")
				select {
				case <-ctx.Done():
				case <-time.After(heartbeat):
				}
			}
		})}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := c.read(ctx, task("t1"), Options{Tail: -1}, func(Line) error { return nil })
		if !errors.Is(err, errNodeTimeout) {
			t.Errorf("got %v", err)
		}
		synctest.Wait()
	})
}

func TestMessageLimit(t *testing.T) {
	var sent atomic.Int64
	c := Collector{calls: &calls{}, Nodes: sender(func(ctx context.Context, w io.Writer) {
		chunk := strings.Repeat("x", 64<<10)
		for _, err := io.WriteString(w, `{"Error":"`); err == nil && sent.Load() < 64*maxItem; _, err = io.WriteString(w, chunk) {
			sent.Add(int64(len(chunk)))
		}
	})}
	if err := c.read(t.Context(), task("t1"), Options{Tail: -1}, func(Line) error { return nil }); err == nil {
		t.Error("no error")
	}
	if sent.Load() > 2*maxItem {
		t.Errorf("%d bytes were read", sent.Load())
	}
}

// The limit for a message must decrease with the number of tasks that a request reads.
func TestMessageLimitForManyTasks(t *testing.T) {
	const tasks = 200
	w := newTestCluster(t)
	objects := make([]store.Object, tasks)
	for i := range objects {
		o := task(fmt.Sprint(i))
		o.ServiceID, o.Status.State = "web", swarm.TaskStateRunning
		objects[i] = o
	}
	storetest.Create(t, w.Store, w.proposer, objects...)
	chunk := strings.Repeat("x", 16<<10)
	var most atomic.Int64
	w.Collector.Nodes = sender(func(_ context.Context, out io.Writer) {
		var sent int64
		for _, err := io.WriteString(out, `{"Error":"`); err == nil; _, err = io.WriteString(out, chunk) {
			sent += int64(len(chunk))
		}
		for m := most.Load(); sent > m && !most.CompareAndSwap(m, sent); m = most.Load() {
		}
	})
	failed := 0
	err := w.Collect(t.Context(), ofWeb, Options{Tail: -1}, func(m Message) error {
		if m.Err == nil {
			t.Errorf("got %+v", m.Line)
		}
		failed++
		return nil
	})
	if err != nil || failed != tasks {
		t.Errorf("%v, %d tasks failed", err, failed)
	}
	if limit := int64(4*maxAhead/tasks + 2*len(chunk)); most.Load() > limit {
		t.Errorf("%d bytes of a message were read, the limit is %d", most.Load(), limit)
	}
}

// Long lines must arrive however many tasks are followed, a few at a time. A user who pauses
// must not cause a timeout of the nodes.
func TestFollowLongLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tasks := 10
		if testing.Short() {
			tasks = 5 // still more than the budget allows
		}
		const size, chunk = 1 << 20, 16 << 10
		const budget = 3 * maxItem
		text := fmt.Sprintf(`{"Line":{"Data":%q}}`+"\n"+`{"Line":{"Data":"AAAA"}}`+"\n", strings.Repeat("AAAA", size/4))
		var sent atomic.Int64
		c := Collector{calls: &calls{}, largeMessages: semaphore.NewWeighted(budget), Nodes: sender(func(_ context.Context, w io.Writer) {
			for rest := text; rest != ""; {
				n, err := io.WriteString(w, rest[:min(chunk, len(rest))])
				sent.Add(int64(n))
				if rest = rest[n:]; err != nil {
					return
				}
			}
		})}
		var lines atomic.Int64
		client, done := make(chan struct{}), make(chan error, tasks)
		for i := range tasks {
			go func() {
				done <- c.read(t.Context(), task(fmt.Sprint(i)), Options{Tail: -1, Follow: true}, func(Line) error {
					<-client
					lines.Add(1)
					return nil
				})
			}()
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if limit := int64(budget/maxItem*(size+chunk) + tasks*(minItem+2*chunk)); sent.Load() > limit || sent.Load() < size {
			t.Errorf("%d bytes wait for the user, the limit is %d", sent.Load(), limit)
		}
		close(client)
		for range tasks {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if lines.Load() != int64(2*tasks) {
			t.Errorf("%d lines", lines.Load())
		}
	})
}

// While one node is slow, the number of waiting lines from other nodes must be limited.
func TestWaitingLinesAreLimited(t *testing.T) {
	const tasks, size = 100, 16 << 10
	var taken atomic.Int64
	text := fmt.Sprintf(`{"Line":{"Time":"2020-01-01T00:00:00Z","Data":%q}}`+"\n", strings.Repeat("AAAA", size/3))
	c := Collector{calls: &calls{}, NodeTimeout: time.Hour, Nodes: sender(func(ctx context.Context, w io.Writer) {
		for {
			if _, err := io.WriteString(w, text); err != nil {
				return
			}
			taken.Add(size)
		}
	})}
	all := []*store.Task{task("slow")}
	all[0].NodeID = ""
	for i := range tasks {
		all = append(all, task(fmt.Sprint(i)))
	}
	slow := c.Nodes
	ctx, cancel := context.WithCancel(t.Context())
	c.Nodes = roundTripper(func(r *http.Request) (*http.Response, error) {
		if r.URL.Host == "" {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}
		return slow.RoundTrip(r)
	})
	done := make(chan error, 1)
	go func() { done <- c.merge(ctx, all, Options{Tail: -1}, func(Message) error { return nil }) }()
	last := int64(-1)
	for now := taken.Load(); now != last || now < tasks*size; now = taken.Load() { // until all readers are blocked
		last = now
		time.Sleep(200 * time.Millisecond)
	}
	cancel()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("merge: %v", err)
	}
	if most := int64(maxAhead + 3*tasks*size); last > most { // each task has one more line at the channel, and one in transit
		t.Errorf("%d MiB wait, more than %d", last>>20, most>>20)
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Requests for the logs of many tasks must not use up all connections of a manager.
func TestReadersAreLimited(t *testing.T) {
	w := newTestCluster(t)
	tasks := make([]store.Object, maxTasks+1)
	for i := range tasks {
		o := task(fmt.Sprint(i))
		o.ServiceID, o.Status.State = "web", swarm.TaskStateRunning
		tasks[i] = o
	}
	storetest.Create(t, w.Store, w.proposer, tasks...)
	w.Readers = &Readers{}
	var called, most atomic.Int64
	w.Collector.Nodes = roundTripper(func(r *http.Request) (*http.Response, error) {
		n := called.Add(1)
		defer called.Add(-1)
		for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"Line":{"Data":"AAAA"}}`))}, nil
	})
	lines := 0
	collect := func(n int, o Options) error {
		lines = 0
		choose := func(v *store.View) []*store.Task { return v.TasksOfService("web")[:n] }
		return w.Collect(t.Context(), choose, o, func(m Message) error {
			lines++
			return m.Err
		})
	}
	for _, follow := range []bool{false, true} {
		if err := collect(maxTasks+1, Options{Tail: -1, Follow: follow}); !errdefs.IsResourceExhausted(err) || lines > 0 {
			t.Errorf("follow %v: more than the limit: %v, %d lines", follow, err, lines)
		}
	}
	if err := collect(maxTasks, Options{Tail: -1}); err != nil || lines != maxTasks || most.Load() > maxCalls {
		t.Errorf("as many as the limit: %v, %d lines, %d calls at a time", err, lines, most.Load())
	}
	must := func(err error) {
		if err != nil {
			t.Error(err)
		}
	}
	must(w.Readers.enter(0, maxTasks))
	must(w.Readers.enter(0, maxTasks-1))
	if err := collect(2, Options{Tail: -1}); !errdefs.IsResourceExhausted(err) {
		t.Errorf("more than the limit for all requests: %v", err)
	}
	must(collect(1, Options{Tail: -1}))
	w.Readers.leave(1)
	must(collect(2, Options{Tail: -1}))
}

// A service with many old tasks must still return the newest logs.
func TestOmitOldestTasks(t *testing.T) {
	const surplus = 5
	w := newTestCluster(t)
	tasks := make([]store.Object, maxTasks+surplus)
	for i := range tasks { // sorted from the newest to the oldest end, except for the last, which is running
		o := task(fmt.Sprintf("%04d", i))
		o.ServiceID, o.Status.State, o.Status.Timestamp = "web", swarm.TaskStateFailed, time.Unix(int64(len(tasks)-i), 0)
		if i == len(tasks)-1 {
			o.Status.State = swarm.TaskStateRunning
		}
		tasks[i] = o
	}
	storetest.Create(t, w.Store, w.proposer, tasks...)
	w.Collector.Nodes = roundTripper(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"Line":{"Data":"AAAA"}}`))}, nil
	})
	for _, follow := range []bool{false, true} {
		ctx, cancel := context.WithCancel(t.Context())
		got := map[string]bool{}
		err := w.Collect(ctx, ofWeb, Options{Tail: -1, Follow: follow}, func(m Message) error {
			if got[m.Task.ID] = true; follow && len(got) == maxTasks {
				cancel()
			}
			return m.Err
		})
		cancel()
		if err != nil || len(got) != maxTasks {
			t.Errorf("follow %v: %v, lines of %d tasks", follow, err, len(got))
		}
		for i := range tasks {
			id, out := fmt.Sprintf("%04d", i), i >= maxTasks-1 && i < len(tasks)-1
			if got[id] == out {
				t.Errorf("follow %v: task %s omitted: %v", follow, id, out)
			}
		}
	}
}
