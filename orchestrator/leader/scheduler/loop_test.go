package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// testCluster is a store with a scheduler, in a synctest bubble.
type testCluster struct {
	*testing.T
	store *store.Store
	prop  *storetest.Proposer
	stop  func()
}

func runCluster(t *testing.T, fn func(cl *testCluster)) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		cl := &testCluster{T: t, store: s, prop: prop}
		cl.start()
		fn(cl)
		cl.stop()
	})
}

func (cl *testCluster) start() {
	ctx, cancel := context.WithCancel(cl.Context())
	done := make(chan error)
	loop := New(Config{Store: cl.store, Proposer: cl.prop, Log: slog.New(slog.DiscardHandler)})
	go func() { done <- loop.Run(ctx) }()
	synctest.Wait()
	cl.stop = func() {
		cancel()
		if err := <-done; err != nil {
			cl.Error(err)
		}
	}
}

func (cl *testCluster) do(fn func(tx *store.Tx)) {
	cl.Helper()
	storetest.Do(cl, cl.store, cl.prop, fn)
	synctest.Wait()
}

// nodes creates ready nodes n<from> to n<to>.
func (cl *testCluster) nodes(from, to int, change func(i int, n *store.Node)) {
	cl.do(func(tx *store.Tx) {
		for i := from; i <= to; i++ {
			n := &store.Node{}
			n.ID = fmt.Sprintf("n%d", i)
			n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
			if change != nil {
				change(i, n)
			}
			tx.Create(n)
		}
	})
}

func (cl *testCluster) service(id string, change func(*swarm.ServiceSpec)) {
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name = id, id
	if change != nil {
		change(&s.Spec)
	}
	cl.do(func(tx *store.Tx) {
		tx.Create(s)
		tx.Create(&store.Spec{ServiceID: id, Number: 1, Template: s.Spec.TaskTemplate})
	})
}

// tasks creates pending tasks of a service for the slots from to to.
func (cl *testCluster) tasks(service string, from, to int) {
	cl.do(func(tx *store.Tx) {
		for i := from; i <= to; i++ {
			tx.Create(pending(service, i))
		}
	})
}

func pending(service string, slot int) *store.Task {
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.Slot = fmt.Sprintf("%s.%03d", service, slot), service, slot
	t.DesiredState, t.Status.State = swarm.TaskStateRunning, swarm.TaskStatePending
	return t
}

func (cl *testCluster) task(id string) (t *store.Task) {
	cl.store.View(func(v *store.View) { t = v.Task(id) })
	return t
}

func (cl *testCluster) change(id string, fn func(*store.Task)) {
	cl.do(func(tx *store.Tx) {
		t := *tx.Task(id)
		fn(&t)
		tx.Update(&t)
	})
}

func (cl *testCluster) changeNode(id string, fn func(*store.Node)) {
	cl.do(func(tx *store.Tx) {
		n := *tx.Node(id)
		fn(&n)
		tx.Update(&n)
	})
}

// spread returns the number of a service's running tasks by node.
func (cl *testCluster) spread(service string) map[string]int {
	out := map[string]int{}
	cl.store.View(func(v *store.View) {
		for _, t := range v.TasksOfService(service) {
			if tasklife.Placed(t) && tasklife.Wanted(t) {
				out[t.NodeID]++
			}
		}
	})
	return out
}

func (cl *testCluster) expectPending(id, reason string) {
	cl.Helper()
	if t := cl.task(id); t.Status.State != swarm.TaskStatePending || t.Status.Err != reason {
		cl.Errorf("task %s: %s, %q, want pending, %q", id, t.Status.State, t.Status.Err, reason)
	}
}

func (cl *testCluster) expectSpread(service string, want map[string]int) {
	cl.Helper()
	if got := cl.spread(service); fmt.Sprint(got) != fmt.Sprint(want) {
		cl.Errorf("%s: %v, want %v", service, got, want)
	}
}

func TestSpread(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 3, nil)
		cl.service("a", nil)
		cl.service("b", nil)
		cl.tasks("a", 1, 4)
		cl.expectSpread("a", map[string]int{"n1": 2, "n2": 1, "n3": 1})
		if s := cl.task("a.001").Status; s.Message != "scheduler assigned task to node" {
			t.Errorf("status %+v", s)
		}
		// Tasks of the same service count first, then all tasks.
		cl.tasks("b", 1, 2)
		cl.expectSpread("b", map[string]int{"n2": 1, "n3": 1})
		cl.tasks("b", 3, 900)
		cl.expectSpread("b", map[string]int{"n1": 300, "n2": 300, "n3": 300})
	})
}

func TestReasons(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.service("web", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{
				Constraints: []string{"node.labels.zone==east"}, Platforms: []swarm.Platform{{OS: "linux"}},
			}
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 100}}
		})
		cl.tasks("web", 1, 1)
		cl.expectPending("web.001", "no suitable node")
		cl.nodes(1, 6, func(i int, n *store.Node) {
			n.Spec.Labels = map[string]string{"zone": "east"}
			n.Description.Platform.OS = "linux"
			n.Description.Resources.MemoryBytes = 150
			switch i {
			case 1, 2:
				n.Spec.Availability = swarm.NodeAvailabilityPause
			case 3, 4:
				n.Spec.Labels = nil
			case 5:
				n.Description.Resources.MemoryBytes = 50
			case 6:
				n.Description.Platform.OS = "windows"
			}
		})
		cl.expectPending("web.001", "no suitable node (2 nodes not available for new tasks; insufficient resources on 1 node: the service reserves 100B of memory; "+
			"scheduling constraints not satisfied on 2 nodes: node.labels.zone==east; unsupported platform on 1 node)")
		cl.changeNode("n3", func(n *store.Node) { n.Spec.Labels = map[string]string{"zone": "EAST"} })
		cl.expectSpread("web", map[string]int{"n3": 1})
		if e := cl.task("web.001").Status.Err; e != "" {
			t.Errorf("the error was not cleared: %s", e)
		}
		// A task holds its memory until it has ended.
		cl.tasks("web", 2, 2)
		cl.expectPending("web.002", "no suitable node (2 nodes not available for new tasks; insufficient resources on 2 nodes: the service reserves 100B of memory; "+
			"scheduling constraints not satisfied on 1 node: node.labels.zone==east; unsupported platform on 1 node)")
		cl.change("web.001", func(t *store.Task) { t.DesiredState = swarm.TaskStateShutdown })
		if cl.task("web.002").NodeID != "" {
			t.Error("placed although the memory is still in use")
		}
		cl.change("web.001", func(t *store.Task) { t.Status.State = swarm.TaskStateShutdown })
		cl.expectSpread("web", map[string]int{"n3": 1})
	})
}

func TestHostPortsAndMaxReplicas(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		host := func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
				{TargetPort: 80, PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeHost},
			}}
		}
		cl.service("a", host)
		cl.service("b", host)
		cl.tasks("a", 1, 1)
		cl.tasks("b", 1, 2)
		cl.expectSpread("a", map[string]int{"n1": 1})
		cl.expectSpread("b", map[string]int{"n2": 1})
		cl.expectPending("b.002", "no suitable node (host-mode port already in use on 2 nodes: 80/tcp by service a, 80/tcp by service b)")
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("a.001")) })
		cl.expectSpread("b", map[string]int{"n1": 1, "n2": 1})

		cl.service("c", func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 2} })
		cl.tasks("c", 1, 5)
		cl.expectSpread("c", map[string]int{"n1": 2, "n2": 2})
		cl.expectPending("c.005", "no suitable node (max replicas per node limit exceed)")
	})
}

// A task that does not name a port gets one that neither another task of the node nor the
// routing mesh has. A new leader must know the ports that are in use.
func TestDynamicHostPorts(t *testing.T) {
	open := func(s *swarm.ServiceSpec) {
		s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
			{Name: "web", TargetPort: 80, PublishMode: swarm.PortConfigPublishModeHost},
			{TargetPort: 81, PublishMode: swarm.PortConfigPublishModeHost, Protocol: network.UDP},
		}}
	}
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		cl.service("mesh", func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 32766, PublishMode: swarm.PortConfigPublishModeIngress}}}
		})
		cl.service("a", open)
		cl.tasks("a", 1, 2)
		cl.stop()
		cl.start()
		cl.tasks("a", 3, 3)
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Task("a.001")) })
		cl.tasks("a", 4, 4)
		for id, want := range map[string]string{"a.002": "32765/tcp 32766/udp", "a.003": "32764/tcp 32765/udp", "a.004": "32767/tcp 32767/udp"} {
			got := fmt.Sprintf("%v", portsOf(cl.task(id).Status.PortStatus.Ports))
			if name := cl.task(id).Status.PortStatus.Ports[0].Name; name != "" {
				t.Errorf("%s has the name of its port, %s, which may be long", id, name)
			}
			if got != "["+want+"]" {
				t.Errorf("%s has ports %s, want %s", id, got, want)
			}
		}
	})
	runCluster(t, func(cl *testCluster) { // nor one that is granted to another stack
		cl.nodes(1, 1, nil)
		cl.do(func(tx *store.Tx) { tx.Create(&store.Cluster{Level: store.Capability}) })
		cl.do(func(tx *store.Tx) {
			tx.Create(&store.Stack{Name: "bank", Ports: []string{"127.0.0.1:32760-32767/tcp"}})
		})
		cl.service("a", open)
		cl.service("bank", func(s *swarm.ServiceSpec) { open(s); s.Labels = map[string]string{store.StackLabel: "bank"} })
		cl.tasks("a", 1, 1)
		cl.stop()
		cl.start()
		cl.tasks("a", 2, 2)
		cl.tasks("bank", 1, 1)
		for id, want := range map[string]string{
			"a.001": "[32759/tcp 32767/udp]", "a.002": "[32758/tcp 32766/udp]", "bank.001": "[32767/tcp 32765/udp]",
		} {
			if got := fmt.Sprint(portsOf(cl.task(id).Status.PortStatus.Ports)); got != want {
				t.Errorf("%s has ports %s, want %s", id, got, want)
			}
		}
	})
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		cl.service("host", func(s *swarm.ServiceSpec) {
			open(s)
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		})
		cl.tasks("host", 1, 2)
		if got := fmt.Sprint(portsOf(cl.task("host.001").Status.PortStatus.Ports)); got != "[80/tcp 81/udp]" {
			t.Errorf("on the host network the published port must be the target port, got %s", got)
		}
		cl.expectPending("host.002", "no suitable node (host-mode port already in use on 1 node: 80/tcp by service host, 81/udp by service host)")
	})
}

func TestPreferences(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		// Zone a has three nodes in two racks, zone b a single node.
		cl.nodes(1, 4, func(i int, n *store.Node) {
			n.Spec.Labels = map[string]string{"zone": "a", "rack": "r1"}
			switch i {
			case 3:
				n.Spec.Labels["rack"] = "r2"
			case 4:
				n.Spec.Labels["zone"] = "b"
			}
		})
		cl.service("web", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Preferences: []swarm.PlacementPreference{
				{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels.zone"}},
				{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels.rack"}},
			}}
		})
		cl.tasks("web", 1, 8)
		cl.expectSpread("web", map[string]int{"n1": 1, "n2": 1, "n3": 2, "n4": 4})
	})
}

func TestGlobalTasksStayOnNode(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("g", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==n1"}}
		})
		cl.do(func(tx *store.Tx) {
			for i := range 2 {
				t := pending("g", i)
				t.Slot, t.NodeID = 0, fmt.Sprintf("n%d", i+1)
				tx.Create(t)
			}
		})
		cl.expectSpread("g", map[string]int{"n1": 1})
		cl.expectPending("g.001", "no suitable node (scheduling constraints not satisfied on 1 node: node.id==n1)")
	})
}

func TestNodeWithRepeatedFailuresComesLast(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("other", nil)
		cl.service("web", nil)
		cl.tasks("other", 1, 3) // n1 has two tasks, n2 has one, so n2 comes first
		for i := 1; i <= 8; i++ {
			cl.tasks("web", i, i)
			want := "n2"
			if i > 5 {
				want = "n1"
			}
			if got := cl.task(fmt.Sprintf("web.%03d", i)).NodeID; got != want {
				t.Fatalf("task %d went to %s, want %s", i, got, want)
			}
			cl.change(fmt.Sprintf("web.%03d", i), func(t *store.Task) {
				t.Status.State = swarm.TaskStateShutdown
				if want == "n2" {
					t.Status.State = swarm.TaskStateFailed
				}
			})
		}
		<-time.After(failureWindow + time.Second)
		cl.tasks("web", 9, 9)
		if got := cl.task("web.009").NodeID; got != "n2" {
			t.Errorf("the failures have expired, but the task went to %s", got)
		}
	})
}

func TestGenericResources(t *testing.T) {
	discrete := func(kind string, n int64) swarm.GenericResource {
		return swarm.GenericResource{DiscreteResourceSpec: &swarm.DiscreteGenericResource{Kind: kind, Value: n}}
	}
	named := func(kind, value string) swarm.GenericResource {
		return swarm.GenericResource{NamedResourceSpec: &swarm.NamedGenericResource{Kind: kind, Value: value}}
	}
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, func(_ int, n *store.Node) {
			n.Description.Resources.GenericResources = []swarm.GenericResource{
				discrete("ssd", 3), named("gpu", "g1"), named("gpu", "g2"),
			}
		})
		want := []swarm.GenericResource{discrete("ssd", 1), discrete("gpu", 1), discrete("fpga", 0)}
		cl.service("ml", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{GenericResources: want}}
		})
		cl.tasks("ml", 1, 3)
		cl.expectPending("ml.003", "no suitable node (insufficient resources on 1 node: the service reserves generic resource gpu)")
		got := map[string]bool{}
		for _, id := range []string{"ml.001", "ml.002"} {
			for _, r := range cl.task(id).GenericResources {
				if r.NamedResourceSpec != nil {
					got[r.NamedResourceSpec.Value] = true
				} else if r.DiscreteResourceSpec.Kind == "fpga" {
					t.Errorf("%s has got none of a kind, which is stored", id)
				}
			}
		}
		if !got["g1"] || !got["g2"] {
			t.Errorf("GPUs given: %v", got)
		}
	})
}

func TestNewLeaderCountsExistingTasks(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("web", nil)
		cl.tasks("web", 1, 5)
		cl.stop()
		cl.tasks("web", 6, 8)
		cl.start()
		cl.expectSpread("web", map[string]int{"n1": 4, "n2": 4})
	})
}

// The node goes down while the assignment is being proposed.
func TestAssignmentToLostNodeIsNotStored(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 2, nil)
		cl.service("web", nil)
		first := true
		cl.prop.Refuse(func(b store.Batch) error {
			task, ok := b.Changes[0].Object.(*store.Task)
			if ok && task.NodeID != "" && first {
				first = false
				go cl.takeDown(task.NodeID)
				return store.ErrSequence
			}
			return nil
		})
		cl.tasks("web", 1, 4)
		<-time.After(time.Minute)
		n := cl.spread("web")
		if n["n1"]+n["n2"] != 4 {
			t.Errorf("spread %v", n)
		}
	})
}

// takeDown marks a node as down without waiting for the scheduler.
func (cl *testCluster) takeDown(id string) {
	storetest.Do(cl, cl.store, cl.prop, func(tx *store.Tx) {
		n := *tx.Node(id)
		n.Status.State = swarm.NodeStateDown
		tx.Update(&n)
	})
}

// While many tasks wait for a node, new ones must not wait for each retry, and changes of nodes must not keep the
// scheduler busy.
func TestPauseBetweenLongRetries(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1, 1, nil)
		onSSD := func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.labels.disk==ssd"}}
		}
		cl.service("waiting", onSSD)
		cl.service("new", nil)
		cl.tasks("waiting", 1, 1)
		cl.stop()
		l := New(Config{Store: cl.store, Proposer: cl.prop, Log: slog.New(slog.DiscardHandler)})
		w := cl.store.Watch(l.Reset)
		defer w.Close()
		round := func() time.Time {
			t.Helper()
			for len(w.C) > 0 {
				for _, e := range (<-w.C).Events {
					l.Observe(e)
				}
			}
			again, err := l.Round(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return again
		}
		round()
		l.retryAt = time.Now().Add(time.Second) // as after a retry of half a second
		cl.do(func(tx *store.Tx) {
			n := *tx.Node("n1")
			n.Spec.Labels = map[string]string{"disk": "ssd"}
			tx.Update(&n)
		})
		cl.tasks("new", 1, 1)
		placed := func(service string) (yes bool) {
			cl.store.View(func(v *store.View) { yes = tasklife.Placed(v.TasksOfService(service)[0]) })
			return yes
		}
		if again := round(); !again.Equal(l.retryAt) || !placed("new") || placed("waiting") {
			t.Errorf("next round at %v, new task placed: %v, waiting task: %v", again, placed("new"), placed("waiting"))
		}
		time.Sleep(time.Second)
		if round(); !placed("waiting") {
			t.Error("the waiting task was not tried again")
		}
		cl.start() // for runCluster
	})
}
