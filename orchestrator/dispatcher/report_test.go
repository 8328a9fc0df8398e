package dispatcher

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/protocol"
	"github.com/meshd/meshd/orchestrator/store"
)

// limitBatch makes the store reject batches of more than limit bytes, as raft's log does.
func (w *testCluster) limitBatch(limit int) {
	w.proposer.Refuse(func(b store.Batch) error {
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
		w.add(task(id, "web", "n1", byte(10+i), swarm.TaskStateRunning))
		large.updates = append(large.updates, failed(id))
	}
	w.add(task("small", "web", "n2", 9, swarm.TaskStateRunning))
	small := report{node: "n2", done: make(chan error, 1), updates: []protocol.StatusUpdate{failed("small")}}

	w.limitBatch(4000)
	d.storeBatch(t.Context(), []report{large, small})
	for _, r := range []report{large, small} {
		if err := <-r.done; err != nil {
			t.Errorf("report of %s: %v", r.node, err)
		}
		for _, u := range r.updates {
			if got := w.task(u.TaskID).Status.State; got != swarm.TaskStateFailed {
				t.Errorf("task %s is %s", u.TaskID, got)
			}
		}
	}
}

func TestReportsAreBatched(t *testing.T) {
	w := newTestCluster(t)
	w.add(task("w1", "web", "n1", 11, swarm.TaskStateAssigned))
	w.add(task("w2", "web", "n2", 12, swarm.TaskStateRunning))
	d := w.start(Config{})
	before := w.index()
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
	w.store.View(func(v *store.View) {
		if got := v.Task("w1").Status; got.State != swarm.TaskStateRunning || got.Timestamp.IsZero() {
			t.Errorf("w1: %+v", got)
		}
		if got := v.Task("w2").Status.State; got != swarm.TaskStateRunning {
			t.Errorf("w2: %s", got)
		}
	})
	if n := w.index() - before; n > 8 { // of 25 requests
		t.Errorf("%d commits for 25 requests", n)
	}
	err := d.checkReport("n3", protocol.StatusReport{Updates: []protocol.StatusUpdate{{TaskID: "w1"}}})
	if !errdefs.IsPermissionDenied(err) {
		t.Errorf("task of another node: %v", err)
	}
}
