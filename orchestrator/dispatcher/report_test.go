package dispatcher

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/dispatcher/dispatchertest"
	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// limitBatch makes the store reject batches of more than limit bytes, as raft's log does.
func (w *testCluster) limitBatch(limit int) {
	w.Proposer.Refuse(func(b store.Batch) error {
		data, err := b.Encode()
		if err == nil && len(data) > limit {
			return store.ErrTooLarge
		}
		return err
	})
}

// A batch of reports, or a report with many tasks, may be too large for one log entry.
func TestReportsLargerThanLogEntry(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	failed := func(id string) protocol.StatusUpdate {
		return protocol.StatusUpdate{TaskID: id, Status: swarm.TaskStatus{State: swarm.TaskStateFailed, Err: strings.Repeat("e", 1000)}}
	}
	large := report{node: "n1", done: make(chan error, 1)}
	for i := range 20 {
		id := fmt.Sprint("large", i)
		w.Add(dispatchertest.Task(id, "web", "n1", byte(10+i), swarm.TaskStateRunning))
		large.updates = append(large.updates, failed(id))
	}
	w.Add(dispatchertest.Task("small", "web", "n2", 9, swarm.TaskStateRunning))
	small := report{node: "n2", done: make(chan error, 1), updates: []protocol.StatusUpdate{failed("small")}}

	w.limitBatch(4000)
	d.storeBatch(t.Context(), []report{large, small})
	for _, r := range []report{large, small} {
		if err := <-r.done; err != nil {
			t.Errorf("report of %s: %v", r.node, err)
		}
		for _, u := range r.updates {
			if got := w.Task(u.TaskID).Status.State; got != swarm.TaskStateFailed {
				t.Errorf("task %s is %s", u.TaskID, got)
			}
		}
	}
}

func TestReportsAreBatched(t *testing.T) {
	w := newTestCluster(t)
	w.Add(dispatchertest.Task("w1", "web", "n1", 11, swarm.TaskStateAssigned))
	w.Add(dispatchertest.Task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	before := w.Index()
	var wg sync.WaitGroup
	send := func(node, id string, states ...swarm.TaskState) {
		wg.Go(func() {
			r := report{node: node}
			for _, s := range states {
				r.updates = append(r.updates, protocol.StatusUpdate{TaskID: id, Status: swarm.TaskStatus{State: s}})
			}
			if err := d.submit(context.Background(), r); err != nil {
				t.Error(err)
			}
		})
	}
	send("n1", "w1", "accepted", "preparing", "ready")
	send("n2", "w2", "starting") // an earlier state
	send("n3", "w2", "failed")   // a task of another node
	send("n1", "gone", "failed") // an unknown task
	for range 20 {
		send("n1", "w1", "running")
	}
	wg.Wait()
	w.Store.View(func(v *store.View) {
		if got := v.Task("w1").Status; got.State != swarm.TaskStateRunning || got.Timestamp.IsZero() {
			t.Errorf("w1: %+v", got)
		}
		if got := v.Task("w2").Status.State; got != swarm.TaskStateRunning {
			t.Errorf("w2: %s", got)
		}
	})
	if n := w.Index() - before; n > 8 { // of 25 requests
		t.Errorf("%d commits for 25 requests", n)
	}
	err := d.checkReport("n3", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: "w1"}}})
	if !errdefs.IsPermissionDenied(err) {
		t.Errorf("task of another node: %v", err)
	}
}

func TestStatesAdvanceOnly(t *testing.T) {
	for _, c := range []struct {
		old, next swarm.TaskStatus
		want      bool
	}{
		{swarm.TaskStatus{State: "assigned"}, swarm.TaskStatus{State: "running"}, true},
		{swarm.TaskStatus{State: "running"}, swarm.TaskStatus{State: "starting"}, false},
		{swarm.TaskStatus{State: "running"}, swarm.TaskStatus{State: "running"}, false},
		{swarm.TaskStatus{State: "running"}, swarm.TaskStatus{State: "running", Message: "x"}, true},
		{swarm.TaskStatus{State: "running"}, swarm.TaskStatus{State: "failed"}, true},
		{swarm.TaskStatus{State: "complete"}, swarm.TaskStatus{State: "shutdown"}, false},
		{swarm.TaskStatus{State: "orphaned"}, swarm.TaskStatus{State: "running"}, false},
		{swarm.TaskStatus{State: "failed"}, swarm.TaskStatus{State: "failed", ContainerStatus: &swarm.ContainerStatus{ExitCode: 1}}, true},
		{swarm.TaskStatus{State: "running"}, swarm.TaskStatus{State: "bogus"}, false},
	} {
		if got := advances(c.old, c.next); got != c.want {
			t.Errorf("%+v -> %+v: got %v", c.old, c.next, got)
		}
	}
}

// After a power cut, a node reports exit codes of tasks that were replaced in the meantime.
func TestTasksThatWereToEndDoNotFail(t *testing.T) {
	w := newTestCluster(t)
	d := w.start(Config{})
	for i, c := range []struct {
		desired, reported, want swarm.TaskState
	}{
		{"running", "failed", "failed"},
		{"shutdown", "failed", "shutdown"},
		{"shutdown", "rejected", "shutdown"},
		{"shutdown", "complete", "complete"},
		{"remove", "failed", "shutdown"},
	} {
		id := fmt.Sprint("lost", i)
		w.Add(dispatchertest.Task(id, "web", "n1", 9, "running"))
		w.Set(id, "running", c.desired)
		update := protocol.StatusUpdate{TaskID: id, Status: swarm.TaskStatus{State: c.reported, Err: "task: non-zero exit (255)"}}
		if err := d.submit(t.Context(), report{node: "n1", updates: []protocol.StatusUpdate{update}}); err != nil {
			t.Fatal(err)
		}
		var got swarm.TaskStatus
		w.Store.View(func(v *store.View) { got = v.Task(id).Status })
		if got.State != c.want || got.Err != update.Status.Err {
			t.Errorf("desired %s, reported %s: %s, %q", c.desired, c.reported, got.State, got.Err)
		}
	}
}
