package scheduler

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Tasks with many host-mode ports take more space than a log entry has. They are stored in
// smaller batches, and a task that fits no batch does not block the others.
func TestOversizedBatchIsSplit(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		host := func(ports int) func(*swarm.ServiceSpec) {
			return func(s *swarm.ServiceSpec) {
				s.EndpointSpec = &swarm.EndpointSpec{}
				for i := range ports {
					s.EndpointSpec.Ports = append(s.EndpointSpec.Ports, swarm.PortConfig{
						TargetPort: uint32(i + 1), PublishedPort: uint32(i + 1), PublishMode: swarm.PortConfigPublishModeHost,
					})
				}
			}
		}
		cl.service("huge", host(100))
		cl.service("web", host(5))
		cl.tasks("web", 1, 50)
		cl.tasks("huge", 1, 1)
		cl.stop()
		cl.nodes(1, 60, nil)
		cl.prop.Refuse(func(b store.Batch) error {
			data, err := b.Encode()
			if err == nil && len(data) > 2000 {
				return store.ErrTooLarge
			}
			return err
		})
		cl.start()
		placed := map[string]int{}
		cl.store.View(func(v *store.View) {
			for _, task := range v.Tasks() {
				if tasklife.Placed(task) {
					placed[task.ServiceID]++
				}
			}
		})
		if placed["web"] != 50 || placed["huge"] != 0 {
			t.Errorf("placed %v, want the 50 of web", placed)
		}
	})
}

// Earlier versions accepted negative reservations. They must not cause a panic.
func TestNegativeGenericResource(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, func(_ int, n *store.Node) {
			n.Description.Resources.GenericResources = []swarm.GenericResource{
				{NamedResourceSpec: &swarm.NamedGenericResource{Kind: "gpu", Value: "uuid1"}},
			}
		})
		cl.service("web", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{GenericResources: []swarm.GenericResource{
				{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: "gpu", Value: -1}},
			}}}
		})
		cl.tasks("web", 1, 1)
		cl.expectSpread("web", map[string]int{"n1": 1})
	})
}
