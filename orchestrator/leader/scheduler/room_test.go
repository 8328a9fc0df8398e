package scheduler

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
)

func tenUnits(_ int, n *store.Node) {
	n.Description.Resources = swarm.Resources{MemoryBytes: 10, NanoCPUs: 10}
}

func reserving(r swarm.Resources, change func(*swarm.TaskSpec)) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.Mode.Replicated, s.TaskTemplate.ContainerSpec = &swarm.ReplicatedService{}, &swarm.ContainerSpec{}
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &r}
		change(&s.TaskTemplate)
	}
}

func TestPinnedSlotDisplacesAsFewTasksAsItNeeds(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.do(func(tx *store.Tx) { tx.Create(&store.Cluster{Level: store.Floor}) })
		cl.nodes(1, 1, tenUnits)
		cl.service("db", reserving(swarm.Resources{MemoryBytes: 4}, func(t *swarm.TaskSpec) {
			t.Placement = &swarm.Placement{Constraints: []string{"node.id==n1"}}
		}))
		cl.service("web", reserving(swarm.Resources{MemoryBytes: 3}, func(*swarm.TaskSpec) {}))
		cl.tasks("web", 1, 3)
		cl.tasks("db", 1, 1)
		displaced := func() (ids []string) {
			for _, id := range []string{"web.001", "web.002", "web.003"} {
				if cl.task(id).Displaced {
					ids = append(ids, id)
				}
			}
			return ids
		}
		if ids := displaced(); len(ids) > 0 {
			t.Fatalf("a service that has never run displaces %v", ids)
		}
		cl.do(func(tx *store.Tx) {
			earlier := pending("db", 1)
			earlier.ID, earlier.NodeID, earlier.DesiredState = "earlier", "n1", swarm.TaskStateShutdown
			earlier.Status = swarm.TaskStatus{State: swarm.TaskStateFailed, ContainerStatus: &swarm.ContainerStatus{}}
			tx.Create(earlier)
		})
		cl.changeNode("n1", func(n *store.Node) { n.Description.Hostname = "retry" })
		ids := displaced()
		if len(ids) != 1 {
			t.Fatalf("%v are displaced, want one", ids)
		}
		cl.tasks("web", 4, 4)
		cl.change(ids[0], func(t *store.Task) { t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateShutdown })
		cl.expectSpread("db", map[string]int{"n1": 1})
		cl.expectSpread("web", map[string]int{"n1": 2})
	})
}

func TestReservationsOfProjects(t *testing.T) {
	for _, c := range []struct {
		nodes   int
		reserve swarm.Resources
		want    map[string]int
	}{
		{1, swarm.Resources{MemoryBytes: 8}, map[string]int{"n1": 4}},
		{2, swarm.Resources{MemoryBytes: 8}, map[string]int{"n1": 1, "n2": 1}},
		{2, swarm.Resources{NanoCPUs: 8}, map[string]int{"n1": 2, "n2": 2}},
	} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1, c.nodes, tenUnits)
			inProject := func(t *swarm.TaskSpec) { t.ContainerSpec.Labels = map[string]string{label.Compose: "web"} }
			cl.service("web", reserving(c.reserve, inProject))
			cl.tasks("web", 1, 4)
			cl.expectSpread("web", c.want)
		})
	}
}

func TestNodesTakeTurnsAfterRejections(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 3, nil)
		cl.service("web", nil)
		for i, want := range []string{"n1", "n2", "n3", "n1", "n2"} {
			task := pending("web", 1)
			task.ID = fmt.Sprint("attempt", i)
			cl.do(func(tx *store.Tx) { tx.Create(task) })
			if got := cl.task(task.ID).NodeID; got != want {
				t.Fatalf("attempt %d is on %q, want %s", i, got, want)
			}
			cl.change(task.ID, func(t *store.Task) { t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateRejected })
		}
	})
}
