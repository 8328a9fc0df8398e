package reaper

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

type testCluster struct {
	*testing.T
	store *store.Store
	prop  *storetest.Proposer
	n     int
}

func runCluster(t *testing.T, fn func(cl *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		cl := &testCluster{T: t, store: s, prop: prop}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		loop := New(Config{Store: s, Proposer: prop, Log: slog.New(slog.DiscardHandler)})
		go func() { done <- loop.Run(ctx) }()
		for _, id := range []string{"up", "down"} {
			n := &store.Node{}
			n.ID, n.Status.State = id, swarm.NodeState(map[string]string{"up": "ready", "down": "down"}[id])
			cl.do(func(tx *store.Tx) { tx.Create(n) })
		}
		svc := &store.Service{SpecVersion: 1}
		svc.ID, svc.Spec.Name = "svc", "svc"
		cl.do(func(tx *store.Tx) { tx.Create(svc) })
		fn(cl)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func (cl *testCluster) do(fn func(tx *store.Tx)) {
	cl.Helper()
	storetest.Do(cl, cl.store, cl.prop, fn)
	synctest.Wait()
	<-time.After(time.Second) // give later objects a later creation time
}

func (cl *testCluster) task(node string, state, desired swarm.TaskState) string {
	cl.n++
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.Slot, t.NodeID = fmt.Sprintf("t%04d", cl.n), "svc", 1, node
	t.Status.State, t.DesiredState = state, desired
	cl.do(func(tx *store.Tx) { tx.Create(t) })
	return t.ID
}

func (cl *testCluster) remaining() string {
	var ids []string
	cl.store.View(func(v *store.View) {
		for _, t := range v.Tasks() {
			ids = append(ids, t.ID)
		}
	})
	return strings.Join(ids, " ")
}

func TestRemovableTasks(t *testing.T) {
	for _, tc := range []struct {
		node           string
		state, desired swarm.TaskState
		goes           bool
	}{
		{"up", swarm.TaskStateRunning, swarm.TaskStateRunning, false},
		{"up", swarm.TaskStateRunning, swarm.TaskStateRemove, false},
		{"up", swarm.TaskStateShutdown, swarm.TaskStateRemove, true},
		{"down", swarm.TaskStateRunning, swarm.TaskStateRemove, true},
		{"down", swarm.TaskStateRunning, swarm.TaskStateShutdown, false},
		{"gone", swarm.TaskStateRunning, swarm.TaskStateRemove, true},
		{"", swarm.TaskStatePending, swarm.TaskStateShutdown, true},
		{"", swarm.TaskStateNew, swarm.TaskStateRemove, true},
		{"", swarm.TaskStateNew, swarm.TaskStateRunning, false},
		{"up", swarm.TaskStateFailed, swarm.TaskStateShutdown, false}, // kept as history
	} {
		runCluster(t, func(cl *testCluster) {
			cl.task(tc.node, tc.state, tc.desired)
			if gone := cl.remaining() == ""; gone != tc.goes {
				t.Errorf("%+v: gone %v", tc, gone)
			}
		})
	}
}

func TestHistoryLimit(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		for range 7 {
			cl.task("up", swarm.TaskStateFailed, swarm.TaskStateShutdown)
		}
		cl.task("up", swarm.TaskStateRunning, swarm.TaskStateRunning)
		if got := cl.remaining(); got != "t0004 t0005 t0006 t0007 t0008" {
			t.Errorf("left: %s", got)
		}
		limit := func(n int64) {
			cl.do(func(tx *store.Tx) {
				c := &store.Cluster{}
				if old := tx.Cluster(); old != nil {
					*c = *old
				}
				c.Spec.Orchestration.TaskHistoryRetentionLimit = &n
				if tx.Cluster() == nil {
					tx.Create(c)
				} else {
					tx.Update(c)
				}
			})
		}
		limit(2)
		if got := cl.remaining(); got != "t0007 t0008" {
			t.Errorf("left with limit 2: %s", got)
		}
		// The newest task is always kept.
		limit(0)
		if got := cl.remaining(); got != "t0008" {
			t.Errorf("left with limit 0: %s", got)
		}
		limit(-1)
		for range 20 {
			cl.task("up", swarm.TaskStateFailed, swarm.TaskStateShutdown)
		}
		if got := strings.Count(cl.remaining(), "t"); got != 21 {
			t.Errorf("%d left without limit", got)
		}
	})
}

func TestHistoryMaxAge(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.do(func(tx *store.Tx) {
			s := *tx.Service("svc")
			s.Spec.Labels = map[string]string{label.History: "1h"}
			tx.Update(&s)
		})
		cl.task("up", swarm.TaskStateFailed, swarm.TaskStateShutdown)
		<-time.After(30 * time.Minute)
		cl.task("up", swarm.TaskStateFailed, swarm.TaskStateShutdown)
		cl.task("up", swarm.TaskStateComplete, swarm.TaskStateShutdown)
		for _, after := range []struct {
			pass time.Duration
			left string
		}{
			{29 * time.Minute, "t0001 t0002 t0003"},
			{2 * time.Minute, "t0002 t0003"},
			{30 * time.Minute, "t0003"}, // the newest task is always kept
			{24 * time.Hour, "t0003"},
		} {
			<-time.After(after.pass)
			synctest.Wait()
			if got := cl.remaining(); got != after.left {
				t.Errorf("%v later: %s, not %s", after.pass, got, after.left)
			}
		}
	})
}

func TestKeepsFor(t *testing.T) {
	for value, want := range map[string]time.Duration{"36h": 36 * time.Hour, "1m": time.Minute, "59s": 0, "-1h": 0, "": 0, "7 days": 0} {
		s := &swarm.ServiceSpec{}
		s.Labels = map[string]string{label.History: value}
		got, err := KeepsFor(s)
		if got != want || (err == nil) != (want > 0) || err != nil && !strings.Contains(err.Error(), label.History) {
			t.Errorf("%q: %v, %v", value, got, err)
		}
	}
	if got, err := KeepsFor(&swarm.ServiceSpec{}); got != 0 || err != nil {
		t.Errorf("without the label: %v, %v", got, err)
	}
}

func TestTasksOfLostNodeAreRemoved(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.task("up", swarm.TaskStateRunning, swarm.TaskStateRemove)
		cl.do(func(tx *store.Tx) {
			n := *tx.Node("up")
			n.Status.State = swarm.NodeStateDown
			tx.Update(&n)
		})
		if cl.remaining() != "" {
			t.Errorf("left: %s", cl.remaining())
		}
	})
}

func TestSpecs(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		template := func(n uint64) swarm.TaskSpec { return swarm.TaskSpec{ForceUpdate: n} }
		old := ""
		cl.do(func(tx *store.Tx) {
			for n := uint64(1); n <= 5; n++ {
				tx.Create(&store.Spec{ServiceID: "svc", Number: n, Template: template(n)})
			}
			s := *tx.Service("svc")
			s.SpecVersion = 5
			s.PreviousSpec = &swarm.ServiceSpec{TaskTemplate: template(4)}
			tx.Update(&s)
			k := &store.Task{SpecVersion: 2}
			k.ID, k.ServiceID, k.NodeID, old = "old", "svc", "up", "old"
			k.Status.State, k.DesiredState = swarm.TaskStateRunning, swarm.TaskStateRunning
			tx.Create(k)
		})
		specs := func() (out []uint64) {
			cl.store.View(func(v *store.View) {
				for _, s := range v.SpecsOf("svc") {
					out = append(out, s.Number)
				}
			})
			return out
		}
		if got := specs(); !slices.Equal(got, []uint64{2, 4, 5}) {
			t.Errorf("left: %v", got)
		}
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Service("svc")) })
		if got := specs(); !slices.Equal(got, []uint64{2}) {
			t.Errorf("left of a removed service: %v", got)
		}
		cl.do(func(tx *store.Tx) {
			k := *tx.Task(old)
			k.Status.State, k.DesiredState = swarm.TaskStateShutdown, swarm.TaskStateRemove
			tx.Update(&k)
		})
		if got := specs(); len(got) != 0 || cl.remaining() != "" {
			t.Errorf("left in the end: %v %s", got, cl.remaining())
		}
	})
}

func TestRemovalInSeveralBatches(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.do(func(tx *store.Tx) {
			for i := range 1700 {
				k := &store.Task{SpecVersion: 1}
				k.ID, k.ServiceID, k.Slot, k.NodeID = fmt.Sprintf("t%04d", i), "svc", i+1, "up"
				k.Status.State, k.DesiredState = swarm.TaskStateShutdown, swarm.TaskStateRemove
				tx.Create(k)
			}
		})
		if cl.remaining() != "" {
			t.Errorf("%d left", strings.Count(cl.remaining(), "t"))
		}
	})
}

// A scheduled job keeps the tasks of the configured number of runs. Slot 0 is a valid slot.
func TestHistoryOfScheduledJob(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		run := func(n uint64) {
			cl.do(func(tx *store.Tx) {
				s := *tx.Service("svc")
				s.Spec.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
				s.Spec.Labels = map[string]string{"mesh.schedule": "@hourly", "mesh.schedule.history": "2"}
				s.JobStatus = &swarm.JobStatus{JobIteration: swarm.Version{Index: n}}
				tx.Update(&s)
			})
		}
		task := func(n uint64, node string) {
			cl.n++
			t := &store.Task{SpecVersion: 1}
			t.ID, t.ServiceID, t.NodeID = fmt.Sprintf("t%04d", cl.n), "svc", node
			t.JobIteration = &swarm.Version{Index: n}
			t.Status.State, t.DesiredState = swarm.TaskStateComplete, swarm.TaskStateComplete
			cl.do(func(tx *store.Tx) { tx.Create(t) })
		}
		for n := range uint64(5) {
			run(n)
			task(n, []string{"up", "down"}[n%2])
		}
		if got := cl.remaining(); got != "t0003 t0004 t0005" {
			t.Errorf("left: %s", got)
		}
	})
}

// The history of a large service that keeps crashing must fit into the memory of the
// managers.
func TestHistoryOfLargeServices(t *testing.T) {
	for _, c := range []struct{ limit, slots, want int }{
		{5, 1000, 5}, {limits.History, 10, limits.History}, {limits.History, 1000, 100}, {-1, 1000, 100}, {5, 200_000, 2}, {1, 200_000, 1}, {0, 1, 0},
	} {
		if got := (retention{limit: c.limit}).forSlots(c.slots).limit; got != c.want {
			t.Errorf("%d of %d slots: %d are kept, want %d", c.limit, c.slots, got, c.want)
		}
	}
}

func TestOldestRunInLimit(t *testing.T) {
	for _, c := range []struct {
		runs []int // number of tasks in each run
		want uint64
	}{
		{nil, 0}, {[]int{5, 5, 5}, 0}, {[]int{40_000, 40_000, 40_000}, 1}, {[]int{1, 1, limits.HistoryOfService}, 2}, {[]int{1, limits.HistoryOfService + 1}, 1},
	} {
		var tasks []*store.Task
		for run, n := range c.runs {
			for range n {
				task := &store.Task{}
				task.JobIteration = &swarm.Version{Index: uint64(run)}
				tasks = append(tasks, task)
			}
		}
		if got := oldestRunInLimit(tasks); got != c.want {
			t.Errorf("%v: from run %d on, want %d", c.runs, got, c.want)
		}
	}
}
