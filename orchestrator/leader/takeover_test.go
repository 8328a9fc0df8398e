package leader_test

import (
	"fmt"
	"log/slog"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/control"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/reaper"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// BenchmarkReset measures how long each control loop of a new leader takes to read the state of 5,000 nodes and 200,000 tasks.
// Writers are blocked for the time reported as "copy".
func BenchmarkReset(b *testing.B) {
	const nodes, count, each = 5000, 2000, 100
	s, prop := storetest.New()
	storetest.Do(b, s, prop, func(tx *store.Tx) {
		tx.Create(&store.Cluster{})
		mesh := &store.Network{VNI: 4096, Ready: true}
		mesh.ID, mesh.Spec.Name, mesh.Spec.Ingress = "mesh", "ingress", true
		mesh.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.128.0.0/12")}}}
		tx.Create(mesh)
		for i := range nodes {
			n := &store.Node{}
			n.ID = fmt.Sprint("n", i)
			n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
			tx.Create(n)
		}
	})
	addr := netip.MustParseAddr("10.128.0.9")
	for i := range count {
		storetest.Do(b, s, prop, func(tx *store.Tx) {
			service, replicas := &store.Service{SpecVersion: 1}, uint64(each)
			service.ID = fmt.Sprint("s", i)
			service.Spec.Name, service.Spec.Mode.Replicated = service.ID, &swarm.ReplicatedService{Replicas: &replicas}
			tx.Create(service)
			tx.Create(&store.Spec{ServiceID: service.ID, Number: 1})
			for slot := range each {
				t := &store.Task{SpecVersion: 1}
				t.ID, t.ServiceID, t.Slot, t.NodeID = store.NewID(), service.ID, slot+1, fmt.Sprint("n", (i*each+slot)%nodes)
				t.DesiredState, t.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
				t.NetworksAttachments = []swarm.NetworkAttachment{{Network: swarm.Network{ID: "mesh"}, Addresses: []netip.Prefix{netip.PrefixFrom(addr, 12)}}}
				addr = addr.Next()
				tx.Create(t)
			}
		})
	}
	log := slog.New(slog.DiscardHandler)
	b.Run("copy", func(b *testing.B) {
		for b.Loop() {
			s.WatchCopy(func(*store.View) {}).Close()
		}
	})
	for name, loop := range map[string]control.Loop{
		"allocator": allocator.New(allocator.Config{Store: s, Proposer: prop, Log: log}),
		"scheduler": scheduler.New(scheduler.Config{Store: s, Proposer: prop, Log: log}),
		"services":  services.New(services.Config{Store: s, Proposer: prop, Log: log}),
		"reaper":    reaper.New(reaper.Config{Store: s, Proposer: prop, Log: log}),
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				s.WatchCopy(loop.Reset).Close()
			}
		})
	}
}
