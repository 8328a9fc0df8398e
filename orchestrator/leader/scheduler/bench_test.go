package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/limits"
	"github.com/meshd/meshd/orchestrator/store"
)

// The benchmarks have the same shapes and names as those of SwarmKit. They measure the time
// until all waiting tasks are assigned, without the creation of the tasks. Each task
// belongs to a service of its own, except in the OneService benchmarks. With Constraints,
// each task may run on every third node.
//
// In five rounds with -benchmem -benchtime 1x, SwarmKit 2.0.0 takes 13 to 14 times as long with 1,000 nodes and up to 10,000 tasks, and 43 times as
// long with 100,000 nodes and 1,000 tasks. It needs 2.4 to 4.7 times the memory.

func BenchmarkScheduler1kNodes1kTasks(b *testing.B)     { benchmark(b, shape{nodes: 1e3, tasks: 1e3}) }
func BenchmarkScheduler1kNodes10kTasks(b *testing.B)    { benchmark(b, shape{nodes: 1e3, tasks: 1e4}) }
func BenchmarkScheduler1kNodes100kTasks(b *testing.B)   { benchmark(b, shape{nodes: 1e3, tasks: 1e5}) }
func BenchmarkScheduler100kNodes1kTasks(b *testing.B)   { benchmark(b, shape{nodes: 1e5, tasks: 1e3}) }
func BenchmarkScheduler100kNodes100kTasks(b *testing.B) { benchmark(b, shape{nodes: 1e5, tasks: 1e5}) }
func BenchmarkScheduler100kNodes1MTasks(b *testing.B)   { benchmark(b, shape{nodes: 1e5, tasks: 1e6}) }

func BenchmarkSchedulerConstraints1kNodes1kTasks(b *testing.B) {
	benchmark(b, shape{nodes: 1e3, tasks: 1e3, constrained: true})
}

func BenchmarkSchedulerConstraints1kNodes10kTasks(b *testing.B) {
	benchmark(b, shape{nodes: 1e3, tasks: 1e4, constrained: true})
}

func BenchmarkSchedulerConstraints1kNodes100kTasks(b *testing.B) {
	benchmark(b, shape{nodes: 1e3, tasks: 1e5, constrained: true})
}

func BenchmarkSchedulerConstraints5kNodes100kTasks(b *testing.B) {
	benchmark(b, shape{nodes: 5e3, tasks: 1e5, constrained: true})
}

// BenchmarkSchedulerLongConstraints1kNodes1kTasks has as many services as tasks. Each has constraints of its own, the longest that
// the API accepts.
func BenchmarkSchedulerLongConstraints1kNodes1kTasks(b *testing.B) {
	benchmark(b, shape{nodes: 1e3, tasks: 1e3, long: true})
}

func BenchmarkSchedulerOneService1kNodes100kTasks(b *testing.B) {
	benchmark(b, shape{nodes: 1e3, tasks: 1e5, together: true})
}

// BenchmarkSchedulerOneMore places one task of a service that has tasks on every node,
// which is the worst case. The cluster has 1,000 nodes.
func BenchmarkSchedulerOneMore(b *testing.B) {
	for _, tasks := range []int{1e3, 1e4, 1e5} {
		b.Run(fmt.Sprint("tasks=", tasks), func(b *testing.B) {
			c := newCluster(b, shape{nodes: 1e3, tasks: tasks, together: true})
			c.start()
			c.assigned(tasks)
			b.ReportAllocs()
			for b.Loop() {
				c.number++
				c.propose(store.Change{Action: store.Create, Kind: store.KindTask, Key: c.task(c.number).ID, Object: c.task(c.number)})
				c.assigned(1)
			}
		})
	}
}

type shape struct {
	nodes, tasks int
	// constrained limits each task to a third of the nodes.
	constrained bool
	// long gives each service as many constraints as the API accepts. All nodes satisfy them.
	long bool
	// together puts all tasks into one service.
	together bool
}

func benchmark(b *testing.B, s shape) {
	b.ReportAllocs()
	for range b.N {
		b.StopTimer()
		c := newCluster(b, s)
		b.StartTimer()
		c.start()
		c.assigned(s.tasks)
		b.StopTimer()
		c.stop()
		b.StartTimer()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(s.tasks), "ns/task")
}

// benchCluster is a store with a scheduler. Its proposer applies batches directly, without
// encoding or disk access.
type benchCluster struct {
	testing.TB
	shape
	store  *store.Store
	watch  *store.Watcher
	number int
	stop   func()

	mu    sync.Mutex
	index uint64
}

// newCluster creates nodes, services and waiting tasks.
func newCluster(b *testing.B, s shape) *benchCluster {
	c := &benchCluster{TB: b, shape: s, store: store.New()}
	for i := range s.nodes {
		n := &store.Node{}
		n.ID = fmt.Sprintf("node%06d", i)
		n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		n.Spec.Labels = map[string]string{"third": fmt.Sprint(i % 3)}
		c.propose(store.Change{Action: store.Create, Kind: store.KindNode, Key: n.ID, Object: n})
	}
	services := s.tasks
	if s.together {
		services = 1
	}
	for i := range services {
		spec := &store.Spec{ServiceID: c.service(i), Number: 1}
		if s.constrained {
			spec.Template.Placement = &swarm.Placement{Constraints: []string{"node.labels.third==0"}}
		}
		if s.long {
			spec.Template.Placement = &swarm.Placement{Constraints: longConstraints(i)}
		}
		svc := &store.Service{SpecVersion: 1}
		svc.ID, svc.Spec.Name = c.service(i), c.service(i)
		c.propose(
			store.Change{Action: store.Create, Kind: store.KindService, Key: svc.ID, Object: svc},
			store.Change{Action: store.Create, Kind: store.KindSpec, Key: spec.Key(), Object: spec},
		)
	}
	c.create()
	c.watch = c.store.Watch(nil)
	return c
}

// longConstraints returns constraints for service i that all nodes satisfy.
func longConstraints(i int) []string {
	out := make([]string, limits.Constraints)
	for j := range out {
		out[j] = fmt.Sprintf("node.labels.third!=x%d.%d", i, j)
		out[j] += strings.Repeat("x", limits.PlacementText/limits.Constraints-len(out[j]))
	}
	return out
}

// start runs a scheduler until the end of the benchmark.
func (c *benchCluster) start() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error)
	loop := New(Config{Store: c.store, Proposer: c, Log: slog.New(slog.DiscardHandler)})
	go func() { done <- loop.Run(ctx) }()
	c.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			c.Error(err)
		}
		c.watch.Close()
	})
	c.Cleanup(c.stop)
}

func (c *benchCluster) service(i int) string {
	if c.together {
		i = 0
	}
	return fmt.Sprintf("service%07d", i)
}

func (c *benchCluster) task(i int) *store.Task {
	t := pending(c.service(i), i)
	t.ID = fmt.Sprintf("task%08d", i)
	return t
}

// create creates all tasks as pending.
func (c *benchCluster) create() {
	changes := make([]store.Change, c.tasks)
	for c.number < c.tasks {
		t := c.task(c.number)
		changes[c.number] = store.Change{Action: store.Create, Kind: store.KindTask, Key: t.ID, Object: t}
		c.number++
	}
	c.propose(changes...)
}

func (c *benchCluster) propose(changes ...store.Change) {
	if _, err := c.Propose(context.Background(), store.Batch{Time: time.Now(), Changes: changes}); err != nil {
		c.Fatal(err)
	}
}

// Propose implements store.Proposer.
func (c *benchCluster) Propose(_ context.Context, b store.Batch) (uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.index++
	return c.index, c.store.Apply(c.index, b)
}

// assigned waits until count more tasks are assigned.
func (c *benchCluster) assigned(count int) {
	for count > 0 {
		commit, ok := <-c.watch.C
		if !ok {
			c.Fatal("the watcher was closed")
		}
		for _, e := range commit.Events {
			if t, ok := e.New.(*store.Task); ok && t.NodeID != "" {
				count--
			}
		}
	}
}
