package operations

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/leader"
	"github.com/meshd/meshd/orchestrator/leader/allocator"
	"github.com/meshd/meshd/orchestrator/leader/scheduler"
	"github.com/meshd/meshd/orchestrator/leader/services"
	"github.com/meshd/meshd/orchestrator/protocol/capability"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// beat is the time in which a task advances by one state, or writes once.
const beat = 100 * time.Millisecond

// cluster runs the leader's real loops on the nodes a, b and c. The task of the service db counts its writes in the volume "data". It
// fails the test if it finds another number there than it has acknowledged.
type cluster struct {
	*testing.T
	*disks
	store   *store.Store
	prop    *storetest.Proposer
	actions Actions
	stop    func()
	// broken is a node on which the task fails when it starts.
	broken string
}

func simulate(t *testing.T, test func(c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{T: t, disks: newDisks()}
		c.actions = Actions{store.MoveVolumes: Move(), store.ImportVolumes: {Copy: c.upload}}
		c.store, c.prop = storetest.New()
		c.do(func(tx *store.Tx) { tx.Create(&store.Cluster{Level: store.Capability, PinsVolumes: true}) })
		c.do(seed)
		c.lead()
		defer func() { c.stop() }()
		c.servesOn("a")
		test(c)
	})
}

func seed(tx *store.Tx) {
	mesh := &store.Network{VNI: 4096}
	mesh.ID, mesh.Spec.Name, mesh.Spec.Ingress = "mesh", "ingress", true
	mesh.Spec.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.255.0.0/24")}}}
	tx.Create(mesh)
	for _, id := range []string{"a", "b", "c"} {
		n := &store.Node{}
		n.ID, n.Description.Hostname, n.Description.Engine.Plugins = id, id, []swarm.PluginDescription{store.Plugin(capability.VolumeOps)}
		n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		tx.Create(n)
	}
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name, s.Spec.Mode.Replicated = "db", "db", &swarm.ReplicatedService{Replicas: new(uint64(1))}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}}
	tx.Create(s)
	tx.Create(&store.Spec{ServiceID: s.ID, Number: 1, Template: s.Spec.TaskTemplate})
	tx.Create(&store.Volume{Name: "data", NodeID: "a", Hostname: "a", Services: []string{"db"}})
}

func (c *cluster) lead() {
	ctx, cancel := context.WithCancel(c.Context())
	log, done := slog.New(slog.DiscardHandler), make(chan error)
	server := NewServer(Config{Store: c.store, Disks: c.disks, Log: log})
	go func() {
		done <- leader.Term(ctx, []leader.Component{
			{Run: allocator.New(allocator.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: scheduler.New(scheduler.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: services.New(services.Config{Store: c.store, Proposer: c.prop, Log: log}).Run},
			{Run: func(ctx context.Context) error { return server.Lead(ctx, c.prop, c.actions) }},
		})
	}()
	c.stop = func() {
		if cancel(); <-done != nil {
			c.Error("a loop has failed")
		}
	}
}

func (c *cluster) do(fn func(*store.Tx)) {
	c.Helper()
	storetest.Do(c, c.store, c.prop, fn)
	synctest.Wait()
}

// run lets the nodes work for some beats.
func (c *cluster) run(beats int) {
	for range beats {
		time.Sleep(beat)
		synctest.Wait()
		c.do(func(tx *store.Tx) {
			c.mu.Lock()
			defer c.mu.Unlock()
			var changed []*store.Task
			for _, t := range tx.Tasks() {
				if next := *t; tasklife.Placed(t) && !tasklife.Ended(t) && !c.off[t.NodeID] {
					if next.Status.State = c.step(t); next.Status.State != t.Status.State {
						next.Status.Timestamp, next.Status.Err = time.Now(), ""
						tx.Update(&next)
						changed = append(changed, &next)
					}
				}
			}
			volumes.Record(tx, changed, nil)
		})
	}
}

// step returns the next state of a task.
func (c *cluster) step(t *store.Task) swarm.TaskState {
	switch desired := tasklife.Desired(t); {
	case tasklife.Before(swarm.TaskStateRunning, desired):
		return swarm.TaskStateShutdown
	case t.Status.State == swarm.TaskStateAssigned || desired == swarm.TaskStateReady:
		return swarm.TaskStateReady
	case t.NodeID == c.broken:
		return swarm.TaskStateFailed
	}
	key := store.VolumeKey("data", t.NodeID)
	if found := c.data[key]; found != c.acknowledged && found != imported {
		c.Errorf("the task on %s finds %d writes, want %d", t.NodeID, found, c.acknowledged)
	}
	c.data[key]++
	c.acknowledged, c.writer = c.data[key], t.NodeID
	return swarm.TaskStateRunning
}

func (c *cluster) until(what string, limit time.Duration, ok func() bool) {
	c.Helper()
	for began := time.Now(); !ok(); c.run(1) {
		if time.Since(began) > limit {
			c.store.View(func(v *store.View) {
				for _, op := range v.VolumeOps() {
					c.Logf("%+v", *op)
				}
				for _, t := range v.Tasks() {
					c.Log(t.NodeID, t.DesiredState, t.Status.State, t.Status.Err)
				}
			})
			c.Fatalf("not within %v: %s", limit, what)
		}
	}
}

func (c *cluster) servesOn(node string) {
	c.Helper()
	before := c.acknowledged
	c.until("the task writes on "+node, 15*time.Second, func() bool { return c.acknowledged != before && c.writer == node })
}

func (c *cluster) begin(action store.VolumeAction, from, to string) string {
	op := &store.VolumeOp{ID: store.NewID(), Action: action, Cause: store.ByRequest, Volumes: []string{"data"}, Service: "db", From: from, To: to, Phase: store.OpQueued}
	c.do(func(tx *store.Tx) { tx.Create(op) })
	return op.ID
}

func (c *cluster) op(id string) (op *store.VolumeOp) {
	c.store.View(func(v *store.View) { op = v.VolumeOp(id) })
	return op
}

func (c *cluster) cleaned(id string) *store.VolumeOp {
	c.Helper()
	c.until("the operation is cleaned up", 3*time.Minute, func() bool { return c.op(id).Cleaned })
	return c.op(id)
}

func (c *cluster) cancel(id string) {
	c.do(func(tx *store.Tx) { op := *tx.VolumeOp(id); op.Cancel = "canceled"; tx.Update(&op) })
}

// set changes the state of a node. The managers notice a moment later that it is down.
func (c *cluster) set(node string, state swarm.NodeState) {
	c.change(func() { c.off[node] = state == swarm.NodeStateDown })
	if state == swarm.NodeStateDown {
		c.run(10)
	}
	c.do(func(tx *store.Tx) { n := *tx.Node(node); n.Status.State = state; tx.Update(&n) })
}
