package scheduler

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func rebalanced(s *swarm.ServiceSpec) {
	s.Labels = map[string]string{label.Rebalance: "auto"}
}

// runTasks marks all assigned tasks as running.
func (cl *testCluster) runTasks() {
	cl.do(func(tx *store.Tx) {
		for _, t := range tx.Tasks() {
			if t.Status.State == swarm.TaskStateAssigned {
				next := *t
				next.Status.State = swarm.TaskStateRunning
				tx.Update(&next)
			}
		}
	})
}

// advance lets time pass.
func (cl *testCluster) advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// moving returns the tasks that are marked to move.
func (cl *testCluster) moving() (out []*store.Task) {
	cl.store.View(func(v *store.View) {
		for _, t := range v.Tasks() {
			if t.MovesTo != "" && tasklife.Wanted(t) {
				out = append(out, t)
			}
		}
	})
	return out
}

// completeMoves replaces tasks that are marked to move, one after the other, as the service
// orchestrator and the agents do. It returns the number of moves until none is left.
func (cl *testCluster) completeMoves(service string) (moves int) {
	cl.Helper()
	for slot := 1000; ; slot++ {
		cl.advance(time.Minute)
		now := cl.moving()
		switch {
		case len(now) == 0:
			return moves
		case len(now) > 1:
			cl.Fatalf("%d tasks move at once", len(now))
		case moves > 50:
			cl.Fatal("tasks keep moving")
		}
		moves++
		cl.change(now[0].ID, func(t *store.Task) {
			t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateShutdown
		})
		cl.tasks(service, slot, slot)
		cl.runTasks()
	}
}

func TestRebalanceAfterNodeJoins(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("web", rebalanced)
		cl.service("fixed", nil)
		cl.tasks("web", 1, 6)
		cl.tasks("fixed", 1, 6)
		cl.runTasks()
		cl.advance(time.Hour)
		cl.nodes(3, 3, nil)
		if moves := cl.completeMoves("web"); moves != 2 {
			t.Errorf("%d tasks moved", moves)
		}
		cl.expectSpread("web", map[string]int{"n1": 2, "n2": 2, "n3": 2})
		cl.expectSpread("fixed", map[string]int{"n1": 3, "n2": 3})
	})
}

func TestRebalanceWaitsForSettledService(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		cl.service("web", func(s *swarm.ServiceSpec) {
			rebalanced(s)
			s.UpdateConfig = &swarm.UpdateConfig{Monitor: 10 * time.Second, Delay: 5 * time.Second}
		})
		cl.tasks("web", 1, 4)
		cl.runTasks()
		cl.advance(time.Hour)
		cl.nodes(2, 2, nil)
		cl.advance(14 * time.Second)
		if n := len(cl.moving()); n != 0 {
			t.Errorf("%d tasks move to a node that joined 14 s ago", n)
		}
		cl.change("web.001", func(t *store.Task) { t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateFailed })
		cl.tasks("web", 5, 5) // a task that is not running yet
		cl.advance(time.Hour)
		if n := len(cl.moving()); n != 0 {
			t.Errorf("%d tasks move while another starts", n)
		}
		cl.runTasks()
		cl.advance(17 * time.Second)
		if n := len(cl.moving()); n != 1 {
			t.Errorf("%d tasks move, want 1", n)
		}
	})
}

func TestNoRebalanceWithoutRoomOrBenefit(t *testing.T) {
	for name, tc := range map[string]struct {
		spec func(*swarm.ServiceSpec)
		node func(int, *store.Node)
		left int // tasks on the first node
	}{
		"a difference of one": {left: 1},
		"no resources": {left: 4, spec: func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1 << 30}}
		}},
		"not allowed": {left: 4, spec: func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id!=n2"}}
		}},
		"paused": {left: 4, node: func(_ int, n *store.Node) { n.Spec.Availability = swarm.NodeAvailabilityPause }},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1, 1, func(_ int, n *store.Node) { n.Description.Resources.MemoryBytes = 64 << 30 })
				cl.service("web", func(s *swarm.ServiceSpec) {
					rebalanced(s)
					if tc.spec != nil {
						tc.spec(s)
					}
				})
				cl.tasks("web", 1, tc.left)
				cl.runTasks()
				cl.nodes(2, 2, tc.node)
				if moves := cl.completeMoves("web"); moves != 0 {
					t.Errorf("%d tasks moved: %v", moves, cl.spread("web"))
				}
			})
		})
	}
}

// A loop that is behind the store must not move tasks that no longer exist.
func TestRebalanceIgnoresRemovedTasks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		cl.service("web", rebalanced)
		cl.tasks("web", 1, 4)
		cl.runTasks()
		cl.nodes(2, 2, nil)
		late := New(Config{Store: cl.store, Proposer: cl.prop, Log: slog.New(slog.DiscardHandler)})
		cl.store.View(late.Reset)
		cl.do(func(tx *store.Tx) {
			for _, t := range tx.Tasks() {
				tx.Remove(t)
			}
		})
		if again, err := late.moveOne(cl.Context(), "web", time.Now().Add(time.Hour)); err != nil || !again.IsZero() {
			t.Errorf("again at %v, %v", again, err)
		}
	})
}

func TestRebalanceFollowsPreferences(t *testing.T) {
	zone := func(i int, n *store.Node) { n.Spec.Labels = map[string]string{"zone": string("aabbb"[i-1])} }
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, zone)
		cl.service("web", func(s *swarm.ServiceSpec) {
			rebalanced(s)
			s.TaskTemplate.Placement = &swarm.Placement{Preferences: []swarm.PlacementPreference{
				{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels.zone"}},
			}}
		})
		cl.tasks("web", 1, 12)
		cl.runTasks()
		cl.nodes(3, 5, zone)
		if moves := cl.completeMoves("web"); moves != 6 {
			t.Errorf("%d tasks moved, want 6, half of them, to the other zone", moves)
		}
		cl.expectSpread("web", map[string]int{"n1": 3, "n2": 3, "n3": 2, "n4": 2, "n5": 2})
	})
}

func TestReplicasReturnByDefault(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*store.Service, *store.Task)
		moves  int
	}{
		"stateless":       {func(*store.Service, *store.Task) {}, 1},
		"no health check": {func(_ *store.Service, t *store.Task) { t.Checked = false }, 0},
		"image's volume":  {func(_ *store.Service, t *store.Task) { t.Volumeless = false }, 0},
		"no port":         {func(s *store.Service, _ *store.Task) { s.Spec.EndpointSpec = nil }, 0},
		"data":            {func(s *store.Service, _ *store.Task) { s.Data.Kept = []string{"x"} }, 0},
		"kept container":  {func(_ *store.Service, t *store.Task) { t.Inherits = "earlier" }, 0},
		"off":             {func(s *store.Service, _ *store.Task) { s.Spec.Labels = map[string]string{label.Rebalance: "off"} }, 0},
	} {
		runCluster(t, func(cl *testCluster) {
			cl.nodes(1, 1, nil)
			cl.service("web", func(s *swarm.ServiceSpec) {
				s.Mode.Replicated, s.TaskTemplate.ContainerSpec = &swarm.ReplicatedService{Replicas: new(uint64(6))}, &swarm.ContainerSpec{}
				s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80}}}
			})
			cl.tasks("web", 1, 6)
			cl.runTasks()
			cl.do(func(tx *store.Tx) {
				s := *tx.Service("web")
				s.Data.Guarded = true
				for _, old := range tx.Tasks() {
					task := *old
					task.Checked, task.Volumeless = true, true
					c.change(&s, &task)
					tx.Update(&task)
				}
				tx.Update(&s)
			})
			cl.nodes(2, 2, nil)
			cl.do(func(tx *store.Tx) { // as after a power cut
				lost := pending("web", 9)
				lost.NodeID, lost.DesiredState, lost.Status.State = "n2", swarm.TaskStateShutdown, swarm.TaskStateFailed
				tx.Create(lost)
			})
			cl.advance(stableTime - time.Second)
			if len(cl.moving()) > 0 {
				t.Errorf("%s: a task moves to a node that has just come", name)
			}
			if moves := cl.completeMoves("web"); moves != c.moves {
				t.Errorf("%s: %d tasks moved, want %d", name, moves, c.moves)
			}
		})
	}
}

func TestSingleReplicasMoveOneAtATime(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		for _, id := range []string{"a", "b", "c", "d", "e"} {
			cl.service(id, func(s *swarm.ServiceSpec) {
				rebalanced(s)
				s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
				s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
			})
			cl.tasks(id, 1, 1)
		}
		cl.runTasks()
		cl.nodes(2, 2, nil)
		for _, want := range []int{1, 1, 0} {
			cl.advance(time.Minute)
			moving := cl.moving()
			if len(moving) != want {
				t.Fatalf("%d tasks move, want %d", len(moving), want)
			}
			for _, old := range moving {
				cl.tasks(old.ServiceID, 2, 2)
				cl.change(old.ID, func(t *store.Task) { t.DesiredState, t.Status.State = swarm.TaskStateShutdown, swarm.TaskStateShutdown })
				cl.runTasks()
			}
		}
	})
}

func TestFailedMoveIsRepeatedMuchLater(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		cl.service("web", rebalanced)
		cl.tasks("web", 1, 2)
		cl.runTasks()
		cl.nodes(2, 2, nil)
		cl.advance(time.Minute)
		cl.change(cl.moving()[0].ID, func(t *store.Task) { t.MovesTo = "" })
		cl.advance(failureWindow - time.Second)
		if len(cl.moving()) > 0 {
			t.Error("the move is repeated at once")
		}
		cl.advance(time.Minute)
		if len(cl.moving()) == 0 {
			t.Error("the move is never repeated")
		}
	})
}
