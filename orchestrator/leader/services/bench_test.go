package services

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// BenchmarkDecide measures the cost of one change of a task: a reconciliation of its whole
// service in the middle of an update.
func BenchmarkDecide(b *testing.B) {
	for _, count := range []int{100, 1000, 10000} {
		b.Run(fmt.Sprint("tasks=", count), func(b *testing.B) { benchmarkDecide(b, count, nil) })
	}
	constraints := make([]string, 256)
	for i := range constraints {
		constraints[i] = fmt.Sprintf("node.labels.%s%d!=x", strings.Repeat("Label", 380), i)
	}
	b.Run("tasks=1000,constraints=256", func(b *testing.B) { benchmarkDecide(b, 1000, constraints) })
}

func benchmarkDecide(b *testing.B, count int, constraints []string) {
	s := halfUpdated(b, count, constraints)
	rules := rulesCache{}
	b.ReportAllocs()
	for b.Loop() {
		s.View(func(v *store.View) {
			nodes := map[string]*store.Node{}
			for _, n := range v.Nodes() {
				nodes[n.ID] = n
			}
			decide(snapshot{
				id: "svc", service: v.Service("svc"), tasks: v.TasksOfService("svc"), specs: v.SpecsOf("svc"),
				nodes: nodes, view: v, rules: rules, now: time.Now().UTC(),
			})
		})
	}
}

// halfUpdated returns a store with a service half of whose tasks are updated.
func halfUpdated(b *testing.B, count int, constraints []string) *store.Store {
	s, prop := storetest.New()
	storetest.Do(b, s, prop, func(tx *store.Tx) {
		now := time.Now().UTC()
		svc := &store.Service{SpecVersion: 2, UpdateVersion: 2}
		svc.ID, svc.Spec.Mode = "svc", replicas(uint64(count))
		svc.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: constraints}
		svc.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, StartedAt: &now}
		tx.Create(svc)
		for number := range uint64(2) {
			tx.Create(&store.Spec{ServiceID: "svc", Number: number + 1, Template: svc.Spec.TaskTemplate})
		}
		for i := range 100 {
			n := &store.Node{}
			n.ID = fmt.Sprint("n", i)
			n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
			tx.Create(n)
		}
		for i := range count {
			t := &store.Task{SpecVersion: uint64(1 + i%2)}
			t.ID, t.ServiceID, t.Slot, t.NodeID = store.NewID(), "svc", i+1, fmt.Sprint("n", i%100)
			t.DesiredState, t.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
			tx.Create(t)
		}
	})
	return s
}
