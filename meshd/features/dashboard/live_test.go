package dashboard

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
)

// source is a control plane whose store applies changes at once.
type source struct {
	testing.TB
	store      *store.Store
	index      uint64
	leaderless atomic.Bool
}

func (s *source) Store() *store.Store { return s.store }

func (*source) Leaderless() time.Duration { return time.Minute }

func (*source) Trouble() error { return nil }

func (s *source) Leader() (string, string) {
	if s.leaderless.Load() {
		return "", ""
	}
	return "node0", "192.0.2.1:2377"
}

// set creates or replaces objects.
func (s *source) set(objects ...store.Object) {
	s.Helper()
	changes := make([]store.Change, 0, len(objects))
	s.store.View(func(v *store.View) {
		for _, o := range objects {
			c := store.Change{Action: store.Create, Kind: o.Kind(), Key: o.Key(), Object: o}
			if old := find(v, o); old != nil {
				c.Action, c.Base = store.Update, store.Version(old)
			}
			changes = append(changes, c)
		}
	})
	s.apply(changes...)
}

func (s *source) remove(o store.Object) {
	s.Helper()
	s.apply(store.Change{Action: store.Remove, Kind: o.Kind(), Key: o.Key(), Base: store.Version(o)})
}

func (s *source) apply(changes ...store.Change) {
	s.Helper()
	s.index++
	if err := s.store.Apply(s.index, store.Batch{Time: time.Now(), Changes: changes}); err != nil {
		s.Fatal(err)
	}
}

func (s *source) setNode(id string, change func(*store.Node)) {
	var next store.Node
	s.store.View(func(v *store.View) { next = *v.Node(id) })
	change(&next)
	s.set(&next)
}

func (s *source) task(id string) (t *store.Task) {
	s.store.View(func(v *store.View) { t = v.Task(id) })
	return t
}

// find returns the stored version of a node, a service or a task, or nil.
func find(v *store.View, o store.Object) store.Object {
	switch o := o.(type) {
	case *store.Node:
		if old := v.Node(o.ID); old != nil {
			return old
		}
	case *store.Service:
		if old := v.Service(o.ID); old != nil {
			return old
		}
	case *store.Task:
		if old := v.Task(o.ID); old != nil {
			return old
		}
	}
	return nil
}

// newSource returns a cluster in which all tasks run. They are spread over the services and the nodes.
func newSource(t testing.TB, nodes, services, tasks int) *source {
	t.Helper()
	s := &source{TB: t, store: store.New()}
	cluster := &store.Cluster{Level: store.Capability}
	cluster.ID = "clusterid"
	ingress := &store.Network{Ready: true}
	ingress.ID, ingress.Spec.Name, ingress.Spec.Ingress = "ingressid", "ingress", true
	objects := []store.Object{cluster, ingress}
	for i := range nodes {
		n := &store.Node{}
		n.ID, n.Description.Hostname, n.Spec.Role = fmt.Sprint("node", i), fmt.Sprint("host", i), swarm.NodeRoleWorker
		n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		if i < 3 {
			n.Spec.Role, n.ManagerStatus = swarm.NodeRoleManager, &swarm.ManagerStatus{Reachability: swarm.ReachabilityReachable}
		}
		objects = append(objects, n)
	}
	for i := range services {
		replicas := uint64(tasks / services)
		o := &store.Service{SpecVersion: 1}
		o.ID, o.Spec.Name, o.Spec.Mode.Replicated = fmt.Sprint("service", i), fmt.Sprint("web", i), &swarm.ReplicatedService{Replicas: &replicas}
		o.Spec.Labels = map[string]string{store.StackLabel: fmt.Sprint("stack", i%2)}
		o.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "nginx:1"}
		objects = append(objects, o, &store.Spec{ServiceID: o.ID, Number: 1, Template: o.Spec.TaskTemplate})
	}
	for i := range tasks {
		objects = append(objects, runningTask(i, i%services, i/services+1, i%nodes))
	}
	s.set(objects...)
	return s
}

func runningTask(number, service, slot, node int) *store.Task {
	t := &store.Task{SpecVersion: 1}
	t.ID, t.ServiceID, t.Slot, t.NodeID = fmt.Sprint("task", number), fmt.Sprint("service", service), slot, fmt.Sprint("node", node)
	t.Status.State, t.DesiredState = swarm.TaskStateRunning, swarm.TaskStateRunning
	a := swarm.NetworkAttachment{}
	a.Network.ID = "ingressid"
	t.NetworksAttachments = []swarm.NetworkAttachment{a}
	return t
}

// client mirrors the state that a browser holds.
type client struct {
	*Stream
	objects map[string]json.RawMessage
	states  int // number of full-state messages
}

func (c *client) apply(u Changes) {
	if u.All {
		c.objects = map[string]json.RawMessage{}
		c.states++
	}
	maps.Copy(c.objects, u.Objects)
	for _, k := range u.Gone {
		delete(c.objects, k)
	}
}

// catchUp applies all updates that are ready.
func (c *client) catchUp() {
	for {
		u, ok := c.feed.take(c.Stream)
		if !ok {
			return
		}
		c.apply(u)
	}
}

func follow(t testing.TB, l *Live, s *source, topic Topic) *client {
	t.Helper()
	return &client{Stream: l.Follow(s, topic)}
}

// After random changes, existing clients have the same state as a client that has just subscribed.
func TestLiveKeepsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, services, tasks = 5, 6, 60
		s, l := newSource(t, nodes, services, tasks), &Live{}
		topics := []Topic{{}, {Service: "service1"}, {Node: "node2"}}
		var clients []*client
		for _, topic := range topics {
			clients = append(clients, follow(t, l, s, topic))
		}
		rng := rand.New(rand.NewPCG(1, 2))
		states := []swarm.TaskState{swarm.TaskStatePreparing, swarm.TaskStateRunning, swarm.TaskStateFailed, swarm.TaskStateShutdown}
		for round := range 100 {
			for range rng.IntN(5) {
				task := runningTask(rng.IntN(tasks), rng.IntN(services), rng.IntN(9)+1, rng.IntN(nodes))
				old := s.task(task.ID)
				if old != nil && rng.IntN(9) == 0 {
					s.remove(old)
					continue
				}
				if old != nil { // a task keeps its service, slot and node
					task.ServiceID, task.Slot, task.NodeID = old.ServiceID, old.Slot, old.NodeID
				}
				task.Status.State = states[rng.IntN(len(states))]
				s.set(task)
			}
			if round%4 == 0 {
				s.setNode(fmt.Sprint("node", rng.IntN(nodes)), func(n *store.Node) {
					n.Status.State = []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown}[rng.IntN(2)]
				})
			}
			time.Sleep(time.Duration(rng.IntN(300)) * time.Millisecond)
			if round%3 == 0 { // a slow client
				clients[rng.IntN(len(clients))].catchUp()
			}
		}
		time.Sleep(2 * slowInterval)
		for i, c := range clients {
			c.catchUp()
			fresh := follow(t, &Live{}, s, topics[i])
			synctest.Wait()
			fresh.catchUp()
			if len(fresh.objects) == 0 || !reflect.DeepEqual(c.objects, fresh.objects) {
				for k := range fresh.objects {
					if string(c.objects[k]) != string(fresh.objects[k]) {
						t.Errorf("%+v: %s is %s, want %s", topics[i], k, c.objects[k], fresh.objects[k])
					}
				}
				t.Errorf("%+v: %d objects, want %d", topics[i], len(c.objects), len(fresh.objects))
			}
			if c.states != 1 {
				t.Errorf("%+v: everything was sent %d times", topics[i], c.states)
			}
			fresh.Close()
			c.Close()
		}
		if len(l.feeds) != 0 {
			t.Errorf("%d feeds are left", len(l.feeds))
		}
	})
}

func TestUpdatesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newSource(t, 3, 1, 1), &Live{}
		c := follow(t, l, s, Topic{})
		defer c.Close()
		updates := 0
		for i := range 1000 {
			n := &store.Node{}
			n.ID, n.Spec.Labels = "node0", map[string]string{"change": fmt.Sprint(i)}
			s.set(n)
			time.Sleep(10 * time.Millisecond)
			if _, ok := c.feed.take(c.Stream); ok {
				updates++
			}
		}
		if updates < 35 || updates > 42 {
			t.Errorf("%d updates in 10 seconds", updates)
		}
	})
}

// The store closes a watcher that falls too far behind, and all watchers when it restores a snapshot. Clients must still catch up.
func TestStateIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, l := newSource(t, 3, 1, 1), &Live{}
		c := follow(t, l, s, Topic{})
		defer c.Close()
		synctest.Wait()
		c.catchUp()
		for range 5000 { // enough to overflow the watcher's buffer
			s.set(runningTask(0, 0, 1, 0))
		}
		s.set(runningTask(1, 0, 2, 0))
		time.Sleep(time.Second)
		c.catchUp()
		var got Service
		if err := json.Unmarshal(c.objects["service/service0"], &got); err != nil || got.Running != 2 {
			t.Errorf("%+v, %v", got, err)
		}
	})
}

// In a large cluster, an update must contain only the affected objects.
func TestLargeCluster(t *testing.T) {
	s, l := newSource(t, 100, 500, 2000), &Live{}
	c := follow(t, l, s, Topic{})
	defer c.Close()
	if _, err := c.Next(t.Context()); err != nil {
		t.Fatal(err)
	}
	task := runningTask(7, 7, 1, 7)
	task.Status.State = swarm.TaskStateFailed
	s.set(task)
	change, err := c.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Sorted(maps.Keys(change.Objects))
	got = slices.DeleteFunc(got, func(k string) bool { return k == "network/ingressid" }) // may be included on a slow machine
	if !slices.Equal(got, []string{"headline", "node/node7", "service/service7", "stack/stack1"}) {
		t.Errorf("one task failed, and the message has %v", got)
	}
}

func BenchmarkFirstMessage(b *testing.B) {
	s := newSource(b, 1000, 5000, 100_000)
	for b.Loop() {
		c := follow(b, &Live{}, s, Topic{})
		if _, err := c.Next(b.Context()); err != nil {
			b.Fatal(err)
		}
		c.Close()
	}
}
