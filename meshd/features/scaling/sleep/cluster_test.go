package sleep

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/scaling/demand"
	"github.com/meshd/meshd/orchestrator/deploy"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/leader"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/reaper"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// idle is the idle time of the services, and enough is a time after which they sleep.
const idle, enough = 20 * time.Second, 30 * time.Second

// cluster runs the leader's loops in virtual time. The test plays three nodes.
type cluster struct {
	*testing.T
	store  *store.Store
	prop   *storetest.Proposer
	server *Server
	stop   func()
	// rejected is the version whose tasks cannot be prepared. With stuck, no task stops.
	rejected uint64
	stuck    bool

	mu      sync.Mutex
	queries int
	// answer returns the idle time that node n1 reports, which is negative for no answer. It may be nil.
	answer func(demand.Query) time.Duration
	// uses replaces the reports of n1, by the name of the service.
	uses map[string]demand.Use
}

func run(t *testing.T, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, uses: map[string]demand.Use{}}
		c.store, c.prop = storetest.New()
		c.do(func(tx *store.Tx) {
			cl := &store.Cluster{Level: store.Capability}
			cl.Spec.Orchestration.TaskHistoryRetentionLimit = new(int64(2))
			tx.Create(cl)
			net := &store.Network{}
			net.ID, net.Spec.Name = "net", "net"
			tx.Create(net)
			mesh := &store.Network{}
			mesh.ID, mesh.Spec.Name, mesh.Spec.Ingress = "mesh", "ingress", true
			tx.Create(mesh)
			for _, id := range []string{"n1", "n2", "n3"} {
				n := &store.Node{}
				n.ID, n.Status.State, n.Spec.Availability = id, swarm.NodeStateReady, swarm.NodeAvailabilityActive
				n.Description = store.WithVersion(n.Description, "test")
				n.Description.Resources.NanoCPUs, n.Description.Engine.Plugins = 1e9, []swarm.PluginDescription{store.Plugin(capability.EBPF)}
				tx.Create(n)
			}
		})
		c.lead()
		defer func() { c.stop() }()
		test(c)
	})
}

func (c *cluster) lead() {
	ctx, cancel := context.WithCancel(c.Context())
	log, done := slog.New(slog.DiscardHandler), make(chan error)
	c.server = NewServer(Config{Store: c.store, Nodes: c, Log: log})
	go func() {
		done <- leader.Term(ctx, []leader.Component{
			{Run: allocator.New(allocator.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: scheduler.New(scheduler.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: services.New(services.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: reaper.New(reaper.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: func(ctx context.Context) error { return c.server.Lead(ctx, c.prop) }},
		})
	}()
	c.stop = func() {
		cancel()
		c.ok(<-done)
	}
	synctest.Wait()
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	var q demand.Query
	c.ok(json.NewDecoder(r.Body).Decode(&q))
	c.mu.Lock()
	defer c.mu.Unlock()
	use, report, w := demand.Use{Idle: time.Hour}, demand.Report{}, httptest.NewRecorder()
	if c.queries++; c.answer != nil && r.URL.Host == "n1" {
		use.Idle = c.answer(q)
		use.Partial = use.Idle == unsure
	}
	if use.Idle < 0 {
		return nil, errors.New("no answer")
	}
	for _, id := range q.Services {
		report[id] = use
	}
	for name, own := range c.uses {
		if s := c.service(name); s != nil && r.URL.Host == "n1" {
			report[s.ID] = own
		}
	}
	c.ok(json.NewEncoder(w).Encode(report))
	return w.Result(), nil
}

// unsure is the answer of a node that has seen no use, but whose proxy has failed.
const unsure = 2 * time.Hour

func (c *cluster) setAnswer(f func(demand.Query) time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answer = f
}

func (c *cluster) setUse(name string, u demand.Use) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uses[name] = u
}

func (c *cluster) ok(err error) {
	c.Helper()
	if err != nil {
		c.Error(err)
	}
}

func (c *cluster) do(fn func(*store.Tx)) {
	storetest.Do(c, c.store, c.prop, fn)
	synctest.Wait()
}

// advance lets time pass while the nodes bring tasks to their desired states.
func (c *cluster) advance(d time.Duration) {
	for range d / time.Second {
		<-time.After(time.Second)
		synctest.Wait()
		c.do(func(tx *store.Tx) {
			for _, t := range tx.Tasks() {
				next := *t
				switch {
				case !tasklife.Placed(t), tasklife.Ended(t), tx.Node(t.NodeID).Status.State == swarm.NodeStateDown, c.stuck && !tasklife.Wanted(t):
				case tasklife.Before(swarm.TaskStateComplete, t.DesiredState):
					next.Status.State = swarm.TaskStateShutdown
				case t.SpecVersion == c.rejected && t.Status.State == swarm.TaskStateAssigned:
					next.Status.State = swarm.TaskStateRejected
				default:
					next.Status.State = t.DesiredState
				}
				if next.Status.State != t.Status.State {
					tx.Update(&next)
				}
			}
		})
	}
}

// deploy creates or updates a service with one replica, which is never restarted. labels has names and values.
func (c *cluster) deploy(name string, change func(*swarm.ServiceSpec), labels ...string) {
	var s swarm.ServiceSpec
	s.Name, s.Labels, s.Mode.Replicated = name, map[string]string{label.Idle: idle.String()}, &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.TaskTemplate = swarm.TaskSpec{
		ContainerSpec: &swarm.ContainerSpec{Image: "app"}, Networks: []swarm.NetworkAttachmentConfig{{Target: "net"}},
		RestartPolicy: &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone},
	}
	for i := 0; i < len(labels); i += 2 {
		s.Labels[labels[i]] = labels[i+1]
	}
	if change != nil {
		change(&s)
	}
	admit := func(*store.View, *swarm.ServiceSpec, *store.Service) error { return nil }
	c.do(func(tx *store.Tx) {
		if old := tx.ServiceByName(name); old != nil {
			c.ok(deploy.Change{Spec: s}.Update(tx, old, admit, time.Now()))
		} else {
			c.ok(deploy.Change{Spec: s}.Create(tx, store.NewID(), admit, time.Now()))
		}
	})
}

func (c *cluster) service(name string) (s *store.Service) {
	c.store.View(func(v *store.View) { s = v.ServiceByName(name) })
	return s
}

func (c *cluster) wake(name string) {
	c.ok(c.server.Wake(c.Context(), c.service(name).ID, "a\ntest"))
}

func (c *cluster) node(id string, change func(*store.Node)) {
	c.do(func(tx *store.Tx) {
		n := *tx.Node(id)
		change(&n)
		tx.Update(&n)
	})
}

func (c *cluster) fail(t *store.Task) {
	c.do(func(tx *store.Tx) {
		next := *tx.Task(t.ID)
		next.Status.State = swarm.TaskStateFailed
		tx.Update(&next)
	})
}

// expect checks that each replica has one wanted task in a state, and returns that of the first.
func (c *cluster) expect(name string, asleep bool, state swarm.TaskState) (first *store.Task) {
	c.Helper()
	s := c.service(name)
	var tasks []*store.Task
	c.store.View(func(v *store.View) { tasks = v.TasksOfService(s.ID) })
	n, good, text := 0, s.Asleep() == asleep && (s.Sleep != nil) == asleep, ""
	for _, t := range tasks {
		text += fmt.Sprintf("\n%d on %s: %s, desired %s %s", t.Slot, t.NodeID, t.Status.State, t.DesiredState, t.Status.Err)
		if tasklife.Wanted(t) {
			if n, good = n+1, good && t.Status.State == state && t.DesiredState == state; t.Slot == 1 {
				first = t
			}
		}
	}
	if !good || n != services.Tasks(s.Spec.Mode, 0) || len(tasks) > 3*n {
		c.Fatalf("%s has sleep %+v and update %+v, want asleep=%t, tasks %s and a short history:%s", name, s.Sleep, s.UpdateStatus, asleep, state, text)
	}
	return first
}

func (c *cluster) asleepAfter(d time.Duration, name string) *store.Task {
	c.Helper()
	c.advance(d)
	return c.expect(name, true, swarm.TaskStateReady)
}

func (c *cluster) runsAfter(d time.Duration, name string) *store.Task {
	c.Helper()
	c.advance(d)
	return c.expect(name, false, swarm.TaskStateRunning)
}
