package services

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/scheduler"
	"github.com/meshd/meshd/orchestrator/store"
)

// startScheduler runs a real scheduler until stop is called.
func (cl *testCluster) startScheduler() (stop func()) {
	ctx, cancel := context.WithCancel(cl.Context())
	done := make(chan error)
	loop := scheduler.New(scheduler.Config{Store: cl.store, Proposer: cl.prop, Log: slog.New(slog.DiscardHandler)})
	go func() { done <- loop.Run(ctx) }()
	cl.realScheduler = true
	return func() {
		cancel()
		if err := <-done; err != nil {
			cl.Error(err)
		}
	}
}

// A start-first update also completes if no node has room for two tasks, and never stops
// more old tasks than necessary.
func TestStartFirstWithoutRoom(t *testing.T) {
	reserve := func(r swarm.Resources) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &r}
		}
	}
	onePerNode := func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1} }
	for _, tc := range []struct {
		name     string
		nodes    int
		mode     swarm.ServiceMode
		change   func(*swarm.ServiceSpec)
		least    int // least number of running tasks
		stopping bool
	}{
		{"one replica per node", 3, replicas(3), onePerNode, 2, true},
		{"one spare node", 4, replicas(3), onePerNode, 3, false},
		{"a host port", 3, replicas(3), hostPort, 2, true},
		{"a host port and one spare node", 4, replicas(3), hostPort, 3, false},
		{"memory", 2, replicas(2), reserve(swarm.Resources{MemoryBytes: 600}), 1, true},
		{"CPUs", 2, replicas(4), reserve(swarm.Resources{NanoCPUs: 2e9}), 3, true},
		{"CPUs on each node", 2, swarm.ServiceMode{Global: &swarm.GlobalService{}}, reserve(swarm.Resources{NanoCPUs: 3e9}), 1, true},
		{"enough resources", 2, replicas(2), reserve(swarm.Resources{MemoryBytes: 300, NanoCPUs: 1e9}), 2, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(tc.nodes)
				for i := range tc.nodes {
					cl.node("n"+string(rune('1'+i)), func(n *store.Node) {
						n.Description.Resources = swarm.Resources{MemoryBytes: 1000, NanoCPUs: 4e9}
					})
				}
				cl.createService(tc.mode, func(s *swarm.ServiceSpec) {
					tc.change(s)
					s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}
				})
				cl.advance(time.Second)
				total := len(cl.tasks(running))
				cl.update(forceUpdate)
				for range 300 {
					cl.advance(100 * time.Millisecond)
					if n := len(cl.tasks(running)); n < tc.least {
						t.Fatalf("only %d tasks run", n)
					}
				}
				cl.expect(total, "at version 2", atVersion(2))
				cl.expectUpdate(swarm.UpdateStateCompleted)
				if m := cl.service().UpdateStatus.Message; strings.HasSuffix(m, noRoom) != tc.stopping {
					t.Errorf("message %q", m)
				}
			})
		})
	}
}

// An old task keeps running if stopping it would not make room for the new one.
func TestStartFirstUnschedulable(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(2)
		cl.createService(replicas(2), withUpdateConfig(swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}))
		cl.advance(time.Second)
		cl.update(func(s *swarm.ServiceSpec) {
			forceUpdate(s)
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e9}}
		})
		cl.advance(time.Minute)
		cl.expect(2, "at version 1", atVersion(1))
		cl.expectUpdate(swarm.UpdateStateUpdating)
	})
}
