package meshd

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/agent"
	"github.com/meshd/meshd/orchestrator/fence"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// fenceTest is a cluster of three managers and two workers with the service db. It fails if two copies of a replica ever run.
type fenceTest struct {
	*user
	spec swarm.ServiceSpec
}

// withFence runs a test in virtual time. change may alter the service before it is created.
func withFence(t *testing.T, seed uint64, change func(*swarm.ServiceSpec), test func(*fenceTest)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fenceTest{user: &user{simulation: newSimulation(t, seed, 3, 2)}}
		defer f.close()
		one := uint64(1)
		f.spec = swarm.ServiceSpec{
			Annotations: swarm.Annotations{Name: "db", Labels: map[string]string{label.Fence: "true"}},
			Mode:        swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &one}},
			TaskTemplate: swarm.TaskSpec{
				ContainerSpec: &swarm.ContainerSpec{Image: "db"},
				// A fenced task that counted as a failure would wait for an hour.
				RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure, Delay: new(time.Hour)},
			},
			UpdateConfig: &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst},
		}
		if change != nil {
			change(&f.spec)
		}
		for _, n := range f.nodes {
			n.engine.onStart(f.checkAlone)
		}
		f.create()
		f.awaitCopy("")
		test(f)
	})
}

func onWorkers(s *swarm.ServiceSpec) {
	s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.role==worker"}}
}

func (f *fenceTest) checkAlone(t agent.Task) {
	for _, n := range f.nodes {
		for _, o := range n.engine.alive() {
			if o.Task.ID != t.Task.ID && o.Task.Slot == t.Task.Slot {
				f.Errorf("task %s starts while task %s of slot %d runs on %s", t.Task.ID, o.Task.ID, o.Task.Slot, n.name)
			}
		}
	}
}

func (f *fenceTest) create() {
	f.eventually("the service is created", func() bool {
		status, _ := f.awaitLeader().call(f.ctx(), http.MethodPost, "/services/create", f.spec, nil)
		return status == http.StatusCreated
	})
}

// change updates the service through a manager, and reports whether that has worked.
func (f *fenceTest) change(via *simNode, change func(*swarm.ServiceSpec)) bool {
	var s swarm.Service
	if status, _ := via.call(f.ctx(), http.MethodGet, "/services/db", nil, &s); status != http.StatusOK {
		return false
	}
	change(&s.Spec)
	return f.update(f.ctx(), via, s) == http.StatusOK
}

func (f *fenceTest) mustChange(change func(*swarm.ServiceSpec)) {
	f.eventually("the service is updated", func() bool { return f.change(f.awaitLeader(), change) })
}

// running returns a running task and its node, or nil if none runs.
func (f *fenceTest) running() (*simNode, string) {
	for _, n := range f.nodes {
		if tasks := n.engine.alive(); len(tasks) > 0 {
			return n, tasks[0].Task.ID
		}
	}
	return nil, ""
}

// awaitCopy waits until a task other than old runs, and returns how long that took.
func (f *fenceTest) awaitCopy(old string) time.Duration {
	f.Helper()
	began := time.Now()
	f.eventually("a new copy runs", func() bool {
		n, task := f.running()
		return n != nil && task != old
	})
	return time.Since(began)
}

// keepsRunning checks that a task survives several leases.
func (f *fenceTest) keepsRunning(task string) {
	f.Helper()
	<-time.After(2 * fence.Expiry)
	if _, now := f.running(); now != task {
		f.Fatalf("task %q runs, want %s", now, task)
	}
}

func (f *fenceTest) isolate(n *simNode) {
	for _, o := range f.nodes {
		if o != n {
			f.network.Part(n.name, o.name)
		}
	}
}

// awaitErr waits until the leader has a task with an error that contains text.
func (f *fenceTest) awaitErr(text string) {
	f.Helper()
	f.eventually("a task says "+text, func() (found bool) {
		f.awaitLeader().control().Store().View(func(v *store.View) {
			for _, t := range v.Tasks() {
				found = found || strings.Contains(t.Status.Err, text)
			}
		})
		return found
	})
}

func TestFencedTaskMovesWithinThirtySeconds(t *testing.T) {
	for name, fault := range map[string]func(*fenceTest, *simNode){
		"partition":   (*fenceTest).isolate,
		"dead daemon": func(_ *fenceTest, n *simNode) { n.crash() },
		"partition and election": func(f *fenceTest, n *simNode) {
			f.isolate(n)
			f.leader().crash()
		},
		"node removed": func(f *fenceTest, n *simNode) {
			f.isolate(n)
			if status, text := f.leader().call(f.ctx(), http.MethodDelete, "/nodes/"+n.id+"?force=1", nil, nil); status != http.StatusOK {
				f.Fatal(text)
			}
		},
		"service created again": func(f *fenceTest, n *simNode) {
			f.isolate(n)
			if status, text := f.leader().call(f.ctx(), http.MethodDelete, "/services/db", nil, nil); status != http.StatusOK {
				f.Fatal(text)
			}
			<-time.After(5 * time.Second)
			f.create()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFence(t, 1, onWorkers, func(f *fenceTest) {
				n, old := f.running()
				began := time.Now()
				fault(f, n)
				f.awaitErr("waiting for the lease: task " + old)
				f.awaitCopy(old)
				if took := time.Since(began); took > 30*time.Second {
					f.Errorf("the new copy ran after %v, want at most 30s", took)
				}
				f.until("the old task has given up its lease", func(v *store.View) error {
					if t := v.Task(old); t != nil && (tasklife.Leased(t) || !tasklife.Ended(t) || t.DesiredState == swarm.TaskStateRemove) {
						return fmt.Errorf("task is %s with lease %q", t.Status.State, t.Lease)
					}
					return nil
				})
			})
		})
	}
}

func TestFencedTaskSurvivesRestartsAndBlips(t *testing.T) {
	withFence(t, 1, onWorkers, func(f *fenceTest) {
		n, task := f.running()
		n.stop()
		<-time.After(time.Second)
		n.start()
		f.keepsRunning(task)
		f.isolate(n)
		<-time.After(12 * time.Second)
		f.network.JoinAll()
		f.keepsRunning(task)
		for _, m := range f.nodes[:3] {
			m.crash()
		}
		<-time.After(5 * time.Second)
		for _, m := range f.nodes[:3] {
			m.start()
		}
		f.keepsRunning(task)
		f.isolate(f.awaitLeader())
		f.keepsRunning(task)
	})
}

func TestFencedTaskStopsWithoutQuorumAndComesBack(t *testing.T) {
	withFence(t, 1, onWorkers, func(f *fenceTest) {
		_, old := f.running()
		for _, m := range f.nodes[:3] {
			f.network.Part(m.name, f.nodes[0].name)
			f.network.Part(m.name, f.nodes[1].name)
		}
		<-time.After(fence.Expiry)
		if n, task := f.running(); n != nil {
			f.Fatalf("task %s runs on %s without a quorum", task, n.name)
		}
		f.network.JoinAll()
		if took := f.awaitCopy(old); took > 15*time.Second {
			f.Errorf("the new copy ran %v after the quorum returned, want no wait for the lease", took)
		}
		f.awaitErr(fence.Stopped)
	})
}

func TestFencedTaskKeepsItsGracePeriod(t *testing.T) {
	withFence(t, 1, nil, func(f *fenceTest) {
		n, old := f.running()
		stopped := n.engine.Hold("stop " + old)
		f.mustChange(func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
		f.keepsRunning(old)
		f.keepsRunning(old)
		stopped()
		if took := f.awaitCopy(old); took > 3*time.Second {
			f.Errorf("the new copy ran %v after the old one had stopped, want no wait for the lease", took)
		}
	})
}

func TestFenceLabelOnRunningService(t *testing.T) {
	unfenced := func(s *swarm.ServiceSpec) {
		onWorkers(s)
		s.Labels = nil
	}
	fenced := func(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.Fence: "true"} }
	t.Run("added", func(t *testing.T) {
		withFence(t, 1, unfenced, func(f *fenceTest) {
			n, task := f.running()
			f.mustChange(fenced)
			f.keepsRunning(task)
			f.isolate(n)
			f.awaitCopy(task)
		})
	})
	t.Run("added while the node is cut off", func(t *testing.T) {
		withFence(t, 1, unfenced, func(f *fenceTest) {
			n, task := f.running()
			f.isolate(n)
			f.mustChange(fenced)
			f.awaitErr("is not fenced and may still run")
			f.keepsRunning(task)
		})
	})
	t.Run("removed", func(t *testing.T) {
		withFence(t, 1, onWorkers, func(f *fenceTest) {
			n, task := f.running()
			f.mustChange(unfenced)
			f.keepsRunning(task)
			if leases, _ := n.guard.Leases(); len(leases) > 0 {
				f.Errorf("the guard still has %+v", leases)
			}
		})
	})
}

// TestOneCopyUnderRandomFaults changes a fenced service while nodes and the network fail. In the end all its replicas run.
func TestOneCopyUnderRandomFaults(t *testing.T) {
	restartAtOnce := func(s *swarm.ServiceSpec) { s.TaskTemplate.RestartPolicy = nil }
	for seed := *simSeed; seed < *simSeed+scaled(*simSeeds); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withFence(t, seed, restartAtOnce, func(f *fenceTest) {
				for range scaled(*simSteps) / 2 {
					f.randomFault()
					<-time.After(time.Duration(f.rng.Int64N(int64(15 * time.Second))))
				}
				f.network.JoinAll()
				for _, n := range f.nodes {
					if !n.isUp() {
						n.start()
					}
				}
				f.eventually("the service exists", func() bool {
					status, _ := f.awaitLeader().call(f.ctx(), http.MethodPost, "/services/create", f.spec, nil)
					return status == http.StatusCreated || status == http.StatusConflict
				})
				f.mustChange(func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
				f.until("the cluster is in the desired state", f.settled)
			})
		})
	}
}

func (f *fenceTest) randomFault() {
	n, via := f.nodes[f.rng.IntN(len(f.nodes))], f.nodes[f.rng.IntN(3)]
	if holder, _ := f.running(); holder != nil && f.rng.IntN(2) == 0 {
		n = holder
	}
	switch f.rng.IntN(12) {
	case 0, 1:
		f.isolate(n)
	case 2:
		f.network.Part(n.name, via.name)
	case 3, 4:
		f.toggle(n)
	case 5:
		f.change(via, func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
	case 6:
		f.change(via, func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(f.rng.Uint64N(4)) })
	case 7:
		via.call(f.ctx(), http.MethodDelete, "/services/db", nil, nil)
		via.call(f.ctx(), http.MethodPost, "/services/create", f.spec, nil)
	case 8, 9:
		f.network.JoinAll()
	default:
		for _, n := range f.nodes {
			if !n.isUp() {
				n.start()
			}
		}
	}
}
