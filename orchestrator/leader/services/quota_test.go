package services

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func job(total, atOnce uint64) swarm.ServiceMode {
	return swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: &atOnce, TotalCompletions: &total}}
}

// The cost of a decision is limited by the size of a batch, whatever number the spec has.
func TestDecisionIsBounded(t *testing.T) {
	now := time.Now()
	for name, mode := range map[string]swarm.ServiceMode{
		"replicated":              replicas(20 * control.MaxBatch),
		"job":                     job(20*control.MaxBatch, 20*control.MaxBatch),
		"replicated, no int":      replicas(math.MaxUint64),
		"job, no int":             job(math.MaxUint64, math.MaxUint64),
		"job, few at once of 2⁶⁴": job(math.MaxUint64, 3),
	} {
		t.Run(name, func(t *testing.T) {
			svc := &store.Service{SpecVersion: 1}
			svc.ID, svc.Spec.Mode = "svc", mode
			if tasklife.IsJob(mode) {
				svc.JobStatus = &swarm.JobStatus{LastExecution: now}
			}
			d := decide(snapshot{id: "svc", service: svc, specs: []*store.Spec{{ServiceID: "svc", Number: 1}}, now: now})
			want := control.MaxBatch
			if j := mode.ReplicatedJob; j != nil {
				want = int(min(uint64(want), *j.MaxConcurrent))
			}
			if len(d.steps) != want {
				t.Errorf("%d steps, want %d", len(d.steps), want)
			}
		})
	}
}

func TestWaitingTasksAreLimited(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.agentsPaused = true
		cl.createService(replicas(1<<40), nil)
		cl.advance(30 * time.Second)
		cl.expect(limits.WaitingTasks, "waiting", all)

		// Other services get their tasks meanwhile.
		cl.do(func(tx *store.Tx) {
			other := &store.Service{SpecVersion: 1}
			other.ID, other.Spec.Name, other.Spec.Mode = "other", "other", replicas(3)
			tx.Create(other)
			tx.Create(&store.Spec{ServiceID: "other", Number: 1})
		})
		cl.advance(time.Second)
		cl.store.View(func(v *store.View) {
			if n := len(v.TasksOfService("other")); n != 3 {
				t.Errorf("another service has %d tasks, want 3", n)
			}
		})

		// More tasks are created when nodes have accepted some.
		cl.nodes(1)
		placed := 0
		cl.do(func(tx *store.Tx) {
			for _, task := range tx.TasksOfService("svc")[:700] {
				next := *task
				next.NodeID, next.Status.State = "n1", swarm.TaskStateRunning
				tx.Update(&next)
				placed++
			}
		})
		cl.advance(10 * time.Second)
		cl.expect(limits.WaitingTasks+placed, "in total", all)

		cl.do(func(tx *store.Tx) { tx.Remove(tx.Service("svc")) })
		cl.advance(10 * time.Second)
		cl.expect(0, "left", func(t *store.Task) bool { return t.DesiredState != swarm.TaskStateRemove })
	})
}

func TestQuota(t *testing.T) {
	q := newQuota(100)
	q.set("a", 10)
	q.set("b", 90)
	if got := q.perService(); got != 100 {
		t.Errorf("within the limit a service may have %d", got)
	}
	q.set("c", math.MaxInt32)
	if got := q.perService(); got != 45 { // 10 + 45 + 45
		t.Errorf("beyond the limit a service may have %d, want 45", got)
	}
	if !q.set("c", 0) || q.perService() != 100 {
		t.Errorf("after the largest went a service may have %d", q.perService())
	}
}

// The services together stay within the limit, and only those that ask for the most are
// cut.
func TestQuotaIsFair(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		q := newQuota(50 + rng.IntN(1000))
		for i := range 1 + rng.IntN(40) {
			q.set(fmt.Sprint(i), 1+rng.IntN(1<<rng.IntN(12)))
		}
		sum, cut := 0, false
		for _, n := range q.requested {
			sum += min(n, q.perService())
			cut = cut || n > q.perService()
		}
		if sum > q.limit || cut && sum <= q.limit-len(q.requested) {
			t.Fatalf("%v of %d: at most %d each, %d in all", q.requested, q.limit, q.perService(), sum)
		}
	}
}

// A service above the limit keeps its existing tasks.
func TestQuotaKeepsExistingTasks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(2)
		cl.createService(replicas(8), nil)
		cl.advance(time.Second)
		cl.do(func(tx *store.Tx) {
			c := *tx.Cluster()
			c.Spec.Labels = map[string]string{label.MaxTasks: "5"}
			tx.Update(&c)
		})
		cl.update(func(s *swarm.ServiceSpec) { s.Mode = replicas(9) })
		cl.advance(time.Second)
		cl.expect(8, "running", running)
		cl.do(func(tx *store.Tx) {
			c := *tx.Cluster()
			c.Spec.Labels = map[string]string{label.MaxTasks: "9"}
			tx.Update(&c)
		})
		cl.advance(time.Second)
		cl.expect(9, "running", running)
	})
}

// splitReference removes one slot at a time, each time the worst of those left.
func splitReference(slots []*slot, want int) (removed []int) {
	slots = slices.Clone(slots)
	for len(slots) > want {
		load := map[string]int{}
		for _, s := range slots {
			if s.running {
				load[s.nodeID()]++
			}
		}
		worst := 0
		for i, s := range slots {
			w := slots[worst]
			switch {
			case s.running != w.running:
				if !s.running {
					worst = i
				}
			case s.running && load[s.nodeID()] != load[w.nodeID()]:
				if load[s.nodeID()] > load[w.nodeID()] {
					worst = i
				}
			case s.number > w.number:
				worst = i
			}
		}
		removed = append(removed, slots[worst].number)
		slots = slices.Delete(slots, worst, worst+1)
	}
	return removed
}

func TestSplitMatchesReference(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		var slots []*slot
		for i := range rng.IntN(40) {
			task := &store.Task{}
			task.NodeID = fmt.Sprint("n", rng.IntN(6))
			slots = append(slots, &slot{number: i + 1, running: rng.IntN(4) > 0, wanted: []*store.Task{task}})
		}
		want := rng.IntN(len(slots) + 1)
		slow := splitReference(slots, want)
		kept, surplus := split(slots, want)
		var got []int
		for _, s := range surplus {
			got = append(got, s.number)
		}
		if !slices.Equal(got, slow) || len(kept) != want {
			t.Fatalf("removed %v, want %v; %d of %d stay", got, slow, len(kept), want)
		}
	}
}

// Scaling down a large service must take one sort, not a scan of all slots for each removed
// one.
func BenchmarkSplit(b *testing.B) {
	var slots []*slot
	for i := range 10000 {
		task := &store.Task{}
		task.NodeID = fmt.Sprint("n", i%100)
		slots = append(slots, &slot{number: i + 1, running: true, wanted: []*store.Task{task}})
	}
	for b.Loop() {
		split(slots, 5000)
	}
}
