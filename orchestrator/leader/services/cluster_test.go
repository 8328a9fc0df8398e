package services

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// testCluster is a store with a service orchestrator. The test plays the scheduler and the
// agents. It runs in a synctest bubble, so time passes only in advance.
type testCluster struct {
	*testing.T
	store *store.Store
	prop  *storetest.Proposer
	next  int
	// failingVersion is the version of the template whose tasks fail when they start.
	failingVersion uint64
	// unprepared is the state in which new tasks stay instead of becoming ready, or "".
	unprepared     swarm.TaskState
	imageHasVolume bool
	// jobsHang keeps the tasks of jobs from completing.
	jobsHang bool
	// agentsPaused stops the agents.
	agentsPaused bool
	// realScheduler is set while a scheduler places the tasks.
	realScheduler bool
	// endpointsStale is set while some node does not know the endpoints of running tasks.
	endpointsStale atomic.Bool
	verdict        atomic.Pointer[Verdict]
	// failed has the IDs of the tasks that a witness reports.
	failed sync.Map
}

func runCluster(t *testing.T, fn func(cl *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		cl := &testCluster{T: t, store: s, prop: prop}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		loop := New(Config{
			Store: s, Proposer: prop, Log: slog.New(slog.DiscardHandler),
			Verdict: func(*store.Service) Verdict { return *cmp.Or(cl.verdict.Load(), &Verdict{}) },
			Failed:  func(t *store.Task) bool { _, failed := cl.failed.Load(t.ID); return failed },
			Serving: func(*store.View) func(*store.Task) bool {
				return func(*store.Task) bool { return !cl.endpointsStale.Load() }
			},
		})
		go func() { done <- loop.Run(ctx) }()
		cl.do(func(tx *store.Tx) { tx.Create(&store.Cluster{Level: store.Floor}) })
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
}

// advance lets time pass while the agents work.
func (cl *testCluster) advance(d time.Duration) {
	cl.Helper()
	cl.advanceInSteps(d, 100*time.Millisecond)
}

// advanceInSteps lets d pass, and runs the agents after each tick.
func (cl *testCluster) advanceInSteps(d, tick time.Duration) {
	cl.Helper()
	for range d / tick {
		<-time.After(tick)
		synctest.Wait()
		cl.agents()
	}
}

// agents bring all tasks to their desired states.
func (cl *testCluster) agents() {
	if cl.agentsPaused {
		return
	}
	cl.do(func(tx *store.Tx) {
		for _, t := range tx.Tasks() {
			n := *t
			if cl.realScheduler && !tasklife.Placed(t) {
				if n.Status.State = swarm.TaskStatePending; t.Status.State != n.Status.State {
					tx.Update(&n) // as the allocator does
				}
				continue
			}
			if n.NodeID == "" {
				n.NodeID = cl.pick(tx)
			}
			if node := tx.Node(n.NodeID); node == nil || node.Status.State != swarm.NodeStateReady {
				continue
			}
			switch {
			case tasklife.Ended(t), stranded(t):
				continue
			case !tasklife.Wanted(t):
				n.Status.State = swarm.TaskStateShutdown
			case cl.unprepared != "" && tasklife.Before(t.Status.State, swarm.TaskStateReady):
				n.Status.State = cl.unprepared
			case t.DesiredState == swarm.TaskStateReady:
				n.Status.State = swarm.TaskStateReady
			case t.SpecVersion == cl.failingVersion && t.Status.State != swarm.TaskStateRunning:
				n.Status.State = swarm.TaskStateFailed
			case t.DesiredState == swarm.TaskStateComplete && t.Status.State == swarm.TaskStateRunning && !cl.jobsHang:
				n.Status.State = swarm.TaskStateComplete
			default:
				n.Status.State = swarm.TaskStateRunning
			}
			if n.Status.State != t.Status.State {
				n.Status.Timestamp, n.Volumeless = time.Now(), !cl.imageHasVolume
				tx.Update(&n)
			}
		}
	})
}

func (cl *testCluster) pick(tx *store.Tx) string {
	nodes := tx.Nodes()
	for range nodes {
		cl.next++
		if n := nodes[cl.next%len(nodes)]; n.Status.State == swarm.NodeStateReady && n.Spec.Availability == swarm.NodeAvailabilityActive {
			return n.ID
		}
	}
	return ""
}

func (cl *testCluster) nodes(n int) {
	cl.do(func(tx *store.Tx) {
		for i := range n {
			n := &store.Node{}
			n.ID = fmt.Sprintf("n%d", i+1)
			n.Status.State, n.Description = swarm.NodeStateReady, store.WithVersion(n.Description, "test")
			n.Spec.Availability = swarm.NodeAvailabilityActive
			tx.Create(n)
		}
	})
}

func (cl *testCluster) node(id string, change func(*store.Node)) {
	cl.do(func(tx *store.Tx) {
		n := *tx.Node(id)
		change(&n)
		tx.Update(&n)
	})
}

func down(n *store.Node)  { n.Status.State = swarm.NodeStateDown }
func drain(n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain }

func replicas(n uint64) swarm.ServiceMode {
	return swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &n}}
}

// createService creates service "web" with the given mode.
func (cl *testCluster) createService(mode swarm.ServiceMode, change func(*swarm.ServiceSpec)) {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name, s.Spec.Mode = "svc", "web", mode
	if change != nil {
		change(&s.Spec)
	}
	switch {
	case s.Spec.Labels[label.Schedule] != "":
		s.JobStatus, s.Schedule = &swarm.JobStatus{}, &store.Schedule{Since: time.Now().UTC()}
	case tasklife.IsJob(mode):
		s.JobStatus = &swarm.JobStatus{LastExecution: time.Now()}
	}
	cl.do(func(tx *store.Tx) {
		tx.Create(s)
		tx.Create(&store.Spec{ServiceID: s.ID, Number: 1, Template: s.Spec.TaskTemplate})
	})
}

// update changes the service as the API does.
func (cl *testCluster) update(change func(*swarm.ServiceSpec)) {
	cl.do(func(tx *store.Tx) {
		s := *tx.Service("svc")
		prev := s.Spec
		s.PreviousSpec, s.UpdateStatus = &prev, nil
		if s.JobStatus != nil {
			s.JobStatus = &swarm.JobStatus{JobIteration: swarm.Version{Index: s.JobStatus.JobIteration.Index + 1}, LastExecution: time.Now()}
		}
		change(&s.Spec)
		if s.Spec.TaskTemplate.ForceUpdate != prev.TaskTemplate.ForceUpdate {
			s.SpecVersion = uint64(len(tx.SpecsOf("svc")) + 1)
			tx.Create(&store.Spec{ServiceID: s.ID, Number: s.SpecVersion, Template: s.Spec.TaskTemplate})
		}
		tx.Update(&s)
	})
}

func forceUpdate(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }

func (cl *testCluster) service() (s *store.Service) {
	cl.store.View(func(v *store.View) { s = v.Service("svc") })
	if s != nil && s.Why() != reasons.UpdateFromText(s.UpdateStatus) { // meshctl has only the text
		cl.Errorf("the status %q reads as %+v, want %+v", s.UpdateStatus.Message, reasons.UpdateFromText(s.UpdateStatus), s.Why())
	}
	return s
}

// tasks returns the tasks for which ok returns true.
func (cl *testCluster) tasks(ok func(*store.Task) bool) (out []*store.Task) {
	cl.store.View(func(v *store.View) {
		for _, t := range v.TasksOfService("svc") {
			if ok(t) {
				out = append(out, t)
			}
		}
	})
	return out
}

func running(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateRunning && tasklife.Desired(t) == swarm.TaskStateRunning
}

func atVersion(version uint64) func(*store.Task) bool {
	return func(t *store.Task) bool { return running(t) && t.SpecVersion == version }
}

func stranded(t *store.Task) bool { return tasklife.In(t, tasklife.Stranded) }

func all(*store.Task) bool { return true }

func (cl *testCluster) expect(n int, what string, ok func(*store.Task) bool) {
	cl.Helper()
	if got := len(cl.tasks(ok)); got != n {
		for _, t := range cl.tasks(all) {
			cl.Logf("task %s slot %d node %s v%d: %s, desired %s", t.ID[20:], t.Slot, t.NodeID, t.SpecVersion, t.Status.State, t.DesiredState)
		}
		cl.Fatalf("%d tasks %s, want %d (update %+v)", got, what, n, cl.service())
	}
}

// endTask reports the end of a running task as an agent does.
func (cl *testCluster) endTask(t *store.Task, state swarm.TaskState) {
	cl.do(func(tx *store.Tx) {
		n := *tx.Task(t.ID)
		n.Status.State = state
		tx.Update(&n)
	})
}
