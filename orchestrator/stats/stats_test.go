package stats

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

func service(name string, replicas uint64) *store.Service {
	s := &store.Service{}
	s.ID, s.Spec.Name = name, name
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	return s
}

func task(id, service string, state, desired swarm.TaskState) *store.Task {
	t := &store.Task{}
	t.ID, t.ServiceID, t.Status.State, t.DesiredState = id, service, state, desired
	return t
}

// change replaces a task and gives the commit to the recorder.
func change(t *testing.T, r *Recorder, p store.Proposer, id string, edit func(*store.Task)) {
	t.Helper()
	w := r.store.Watch(nil)
	defer w.Close()
	storetest.Do(t, r.store, p, func(tx *store.Tx) {
		next := *tx.Task(id)
		edit(&next)
		tx.Update(&next)
	})
	r.record(*<-w.C)
}

// recounted returns a recorder that has just read the whole state of the store.
func recounted(s *store.Store) *Recorder {
	r := New(s)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	r.follow(ctx)
	return r
}

func TestTaskStarts(t *testing.T) {
	s, p := storetest.New()
	storetest.Create(t, s, p, service("web", 3), task("t", "web", swarm.TaskStatePending, swarm.TaskStateRunning))
	r := recounted(s)
	if got := r.Stats(); got.Pending != 1 || got.PendingSince.IsZero() || got.Services[0] != (Service{Name: "web", Wanted: 3}) {
		t.Errorf("pending: %+v", got)
	}
	change(t, r, p, "t", func(k *store.Task) { k.Status.State, k.NodeID = swarm.TaskStateAssigned, "n" })
	if got := r.Stats(); got.Pending != 0 || !got.PendingSince.IsZero() || got.Scheduling.Count != 1 || got.Start.Count != 0 {
		t.Errorf("assigned: %+v", got)
	}
	change(t, r, p, "t", func(k *store.Task) { k.Status.State = swarm.TaskStateRunning })
	if got := r.Stats(); got.Scheduling.Count != 1 || got.Start.Count != 1 || got.Start.Sum < got.Scheduling.Sum || got.Services[0].Running != 1 {
		t.Errorf("running: %+v", got)
	}
	change(t, r, p, "t", func(k *store.Task) { k.Status.State = swarm.TaskStateFailed })
	change(t, r, p, "t", func(k *store.Task) { k.DesiredState = swarm.TaskStateShutdown })
	got := r.Stats()
	if got.Services[0] != (Service{Name: "web", Wanted: 3, Failures: 1}) || got.Start.Count != 1 {
		t.Errorf("failed: %+v", got)
	}
	if want := map[swarm.TaskState]int{swarm.TaskStateFailed: 1}; !reflect.DeepEqual(got.Tasks, want) {
		t.Errorf("tasks by state: %v, want %v", got.Tasks, want)
	}
}

// A finished job has no desired tasks. A global service has one desired task for each node that has one of its tasks.
func TestWanted(t *testing.T) {
	s, p := storetest.New()
	job, global := service("job", 1), service("global", 1)
	job.Spec.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}}
	global.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
	global.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}
	attached := task("a", "", swarm.TaskStateRunning, swarm.TaskStateRunning)
	attached.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{}
	storetest.Create(t, s, p, job, global, attached,
		task("j1", "job", swarm.TaskStateComplete, swarm.TaskStateComplete), task("j2", "job", swarm.TaskStateRunning, swarm.TaskStateComplete),
		task("g1", "global", swarm.TaskStateRunning, swarm.TaskStateRunning), task("g2", "global", swarm.TaskStatePreparing, swarm.TaskStateRunning))
	got := recounted(s).Stats().Services
	want := []Service{{Name: "global", Wanted: 2, Running: 1, Update: swarm.UpdateStatePaused}, {Name: "job", Wanted: 1, Running: 1}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// After any changes, the counts must be the same as if all tasks were counted anew.
func TestCountsFollowChanges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	states := []swarm.TaskState{swarm.TaskStateNew, swarm.TaskStatePending, swarm.TaskStateAssigned, swarm.TaskStateRunning, swarm.TaskStateFailed, swarm.TaskStateShutdown}
	desired := []swarm.TaskState{swarm.TaskStateReady, swarm.TaskStateRunning, swarm.TaskStateShutdown, swarm.TaskStateComplete}
	s, p := storetest.New()
	r := recounted(s)
	w := s.Watch(nil)
	defer w.Close()
	for step := range 2000 {
		id := fmt.Sprint("t", random.IntN(20))
		next := task(id, fmt.Sprint("s", random.IntN(4)), states[random.IntN(len(states))], desired[random.IntN(len(desired))])
		storetest.Do(t, s, p, func(tx *store.Tx) {
			switch old := tx.Task(id); {
			case old == nil:
				tx.Create(next)
			case random.IntN(3) == 0:
				tx.Remove(old)
			default:
				next.Meta, next.ServiceID = old.Meta, old.ServiceID
				tx.Update(next)
			}
		})
		r.record(*<-w.C)
		want := recounted(s)
		want.tasks.keepFailures(r.tasks)
		if !reflect.DeepEqual(r.tasks, want.tasks) {
			t.Fatalf("step %d: %+v, want %+v", step, r.tasks, want.tasks)
		}
	}
}

// A restored snapshot replaces the state without commits.
func TestRunFollowsRestoredState(t *testing.T) {
	s, p := storetest.New()
	storetest.Create(t, s, p, service("web", 1), task("t", "web", swarm.TaskStateRunning, swarm.TaskStateRunning))
	var snapshot bytes.Buffer
	if err := s.Snapshot()(&snapshot); err != nil {
		t.Fatal(err)
	}
	r := New(s)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	defer func() { cancel(); <-done }()
	until := func(want Service) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); r.Stats().Services[0] != want; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%+v, want %+v", r.Stats().Services[0], want)
			}
		}
	}
	until(Service{Name: "web", Wanted: 1, Running: 1})
	storetest.Do(t, s, p, func(tx *store.Tx) {
		next := *tx.Task("t")
		next.Status.State = swarm.TaskStateFailed
		tx.Update(&next)
	})
	until(Service{Name: "web", Wanted: 1, Failures: 1})
	if err := s.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	until(Service{Name: "web", Wanted: 1, Running: 1, Failures: 1})
}

// BenchmarkStats reads the numbers of a cluster with 1,000 nodes, 10,000 services and 100,000 tasks that all wait.
func BenchmarkStats(b *testing.B) {
	s, p := storetest.New()
	const services, perService = 10_000, 10
	for i := range services {
		name := fmt.Sprint("s", i)
		objects := []store.Object{service(name, perService)}
		for k := range perService {
			objects = append(objects, task(fmt.Sprint(name, ".", k), name, swarm.TaskStatePending, swarm.TaskStateRunning))
		}
		if i < 1000 {
			n := &store.Node{}
			n.ID = name
			objects = append(objects, n)
		}
		storetest.Create(b, s, p, objects...)
	}
	r := recounted(s)
	for b.Loop() {
		if got := r.Stats(); got.Pending != services*perService {
			b.Fatal(got.Pending)
		}
	}
}
