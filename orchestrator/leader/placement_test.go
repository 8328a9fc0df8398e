package leader_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
	"github.com/meshd/meshd/test/support/long"
)

// workload is a generated service. Its memory is in units of which a node has a few.
type workload struct {
	name     string
	replicas int
	memory   int64
	// home is the only node for it: by a constraint, or since it has put its volume there.
	home string
	data bool
}

// outages is a small cluster with crashes, power cuts and returns. It judges placements by trying all nodes, and knows nothing of the
// scheduler.
type outages struct {
	*cluster
	memory    map[string]int64
	workloads []*workload
	// dead are the tasks that have lost their power.
	dead map[string]bool
	// ran are the workloads that have had a running task.
	ran map[string]bool
}

// placed maps the names of workloads to the nodes of their running tasks, by slot.
type placed map[string]map[int]string

func TestPlacementAfterOutages(t *testing.T) {
	for seed := range long.Size[uint64](40, 1000) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, prop := storetest.New()
				o := &outages{cluster: &cluster{T: t, store: s, prop: prop, rng: rand.New(rand.NewPCG(seed, 1))}}
				o.start()
				defer func() { o.stop() }()
				o.run(seed%2 == 0)
			})
		})
	}
}

// run tests one cluster. Only with reservations of one size can everything run again without a move of running tasks.
func (o *outages) run(sameSize bool) {
	o.generate(sameSize)
	before := o.quiet()
	for range 8 {
		o.step()
		if !sameSize {
			o.grow(o.workloads[o.rng.IntN(len(o.workloads))])
		}
	}
	for _, i := range o.rng.Perm(len(o.memory)) {
		o.setPower(fmt.Sprint("n", i), true)
		o.quiet()
	}
	after := o.quiet()
	complete := !slices.ContainsFunc(o.workloads, func(w *workload) bool { return len(before[w.name]) == 0 })
	for _, w := range o.workloads {
		if sameSize && complete && len(after[w.name]) < len(before[w.name]) {
			o.Errorf("%+v ran as %v, and now as %v", *w, before[w.name], after[w.name])
		}
	}
}

func (o *outages) generate(sameSize bool) {
	o.memory, o.dead, o.ran = map[string]int64{}, map[string]bool{}, map[string]bool{}
	o.do(func(tx *store.Tx) {
		tx.Create(&store.Cluster{Level: store.Floor, PinsVolumes: true})
		mesh := &store.Network{VNI: 4096}
		mesh.ID, mesh.Spec.Name, mesh.Spec.Ingress = "mesh", "ingress", true
		mesh.Spec.IPAMOptions = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.255.0.0/16")}}}
		tx.Create(mesh)
		for i := range 2 + o.rng.IntN(3) {
			n := &store.Node{}
			n.ID, n.Status.State, n.Spec.Availability = fmt.Sprint("n", i), swarm.NodeStateReady, swarm.NodeAvailabilityActive
			n.Description.Hostname, n.Description.Resources.MemoryBytes = n.ID, 4+o.rng.Int64N(4)
			o.memory[n.ID] = n.Description.Resources.MemoryBytes
			tx.Create(n)
		}
	})
	for i := range 3 + o.rng.IntN(3) {
		w := &workload{name: fmt.Sprintf("s%d%d", o.rng.IntN(10), i), replicas: 1, memory: 2}
		if !sameSize {
			w.memory = 1 + o.rng.Int64N(4)
		}
		switch o.rng.IntN(5) {
		case 0, 1:
			w.replicas = 1 + o.rng.IntN(5)
		case 2, 3:
			w.data = true
		default:
			w.home = o.anyNode()
		}
		o.deploy(w)
		o.quiet()
	}
}

func (o *outages) anyNode() string { return fmt.Sprint("n", o.rng.IntN(len(o.memory))) }

func (o *outages) deploy(w *workload) {
	o.Logf("deploy %+v on %v", *w, o.memory)
	o.workloads = append(o.workloads, w)
	s := &store.Service{SpecVersion: 1}
	s.ID, s.Spec.Name, s.Spec.Mode.Replicated = w.name, w.name, &swarm.ReplicatedService{Replicas: new(uint64(w.replicas))}
	template := &s.Spec.TaskTemplate
	template.ContainerSpec = &swarm.ContainerSpec{}
	template.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: w.memory}}
	if w.data {
		template.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: w.name, Target: "/data"}}
	} else if w.home != "" {
		template.Placement = &swarm.Placement{Constraints: []string{"node.id==" + w.home}}
	}
	o.do(func(tx *store.Tx) {
		tx.Create(s)
		tx.Create(&store.Spec{ServiceID: s.ID, Number: 1, Template: *template})
	})
}

func (o *outages) step() {
	before := o.running()
	switch node := o.anyNode(); o.rng.IntN(6) {
	case 0:
		o.Log("a new leader")
		o.stop()
		o.start()
		o.crash(node)
	case 1:
		o.crash(node)
	case 2, 3:
		o.setPower(node, false)
	default:
		o.setPower(node, true)
		o.checkOrder(before, o.quiet(), node)
	}
	o.quiet()
}

// grow raises the reservation of a pinned workload, if its node has room for all that are pinned there.
func (o *outages) grow(w *workload) {
	room := o.memory[w.home]
	for _, other := range o.workloads {
		if other.home == w.home && o.ran[other.name] {
			room -= other.memory
		}
	}
	if room <= 0 || len(o.running()[w.name]) == 0 {
		return
	}
	w.memory++
	o.Logf("update to %+v", *w)
	o.do(func(tx *store.Tx) {
		s := *tx.Service(w.name)
		s.PreviousSpec, s.UpdateStatus, s.SpecVersion = new(s.Spec), nil, s.SpecVersion+1
		s.Spec.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: w.memory}}
		tx.Create(&store.Spec{ServiceID: s.ID, Number: s.SpecVersion, Template: s.Spec.TaskTemplate})
		tx.Update(&s)
	})
	o.quiet()
}

// crash ends some tasks of a node.
func (o *outages) crash(node string) {
	o.store.View(func(v *store.View) {
		for _, w := range o.workloads {
			for _, t := range v.TasksOfService(w.name) {
				if t.NodeID == node && t.Status.State == swarm.TaskStateRunning && (t.Slot+int(w.memory))%2 == 1 {
					o.Logf("crash of %s.%d", w.name, t.Slot)
					o.dead[t.ID] = true
				}
			}
		}
	})
}

func (o *outages) setPower(node string, on bool) {
	o.Logf("power of %s: %t", node, on)
	o.do(func(tx *store.Tx) {
		n := *tx.Node(node)
		n.Status.State = swarm.NodeStateReady
		if !on {
			n.Status.State = swarm.NodeStateDown
			for t := range tx.EachTaskOnNode(node) {
				o.dead[t.ID] = tasklife.Started(t)
			}
		}
		tx.Update(&n)
	})
}

// work lets the nodes that are up bring their tasks to the desired states.
func (o *outages) work() {
	o.do(func(tx *store.Tx) {
		var started []*store.Task
		for _, t := range tx.Tasks() {
			if !tasklife.Placed(t) || tasklife.Ended(t) || tx.Node(t.NodeID).Status.State != swarm.NodeStateReady {
				continue
			}
			next := *t
			switch next.Status.State = t.DesiredState; {
			case o.dead[t.ID]:
				next.Status.State = swarm.TaskStateFailed
			case t.DesiredState == swarm.TaskStateRemove:
				next.Status.State = swarm.TaskStateShutdown
			case t.DesiredState == swarm.TaskStateRunning && t.Status.ContainerStatus == nil:
				next.Status.ContainerStatus, started = &swarm.ContainerStatus{}, append(started, &next)
			}
			if next.Status.State != t.Status.State {
				tx.Update(&next)
			}
		}
		volumes.Record(tx, started, nil)
	})
}

func (o *outages) running() placed {
	out := placed{}
	o.store.View(func(v *store.View) {
		for _, w := range o.workloads {
			out[w.name] = map[int]string{}
			for t := range v.EachTaskOfService(w.name) {
				if t.Status.State == swarm.TaskStateRunning && o.isUp(v, t.NodeID) {
					out[w.name][t.Slot] = t.NodeID
				}
			}
		}
	})
	return out
}

func (*outages) isUp(v *store.View, node string) bool {
	return v.Node(node).Status.State == swarm.NodeStateReady
}

// quiet waits until nothing changes, and checks the placement.
func (o *outages) quiet() placed {
	o.Helper()
	for range 15 {
		o.work()
		<-time.After(2 * time.Second)
	}
	changed := o.store.Changed()
	<-time.After(10 * time.Minute)
	o.work()
	if o.store.Changed() != changed {
		o.Fatal("tasks keep moving")
	}
	now := o.running()
	for _, w := range o.workloads {
		for _, node := range now[w.name] {
			o.ran[w.name] = true
			if w.data && w.home == "" {
				w.home = node
			} else if w.home != "" && w.home != node {
				o.Fatalf("%+v runs on %s", *w, node)
			}
		}
	}
	o.store.View(func(v *store.View) {
		for node := range o.memory {
			if o.isUp(v, node) {
				o.checkNode(now, node)
			}
		}
	})
	return now
}

func (o *outages) free(now placed, node string) int64 {
	free := o.memory[node]
	for _, w := range o.workloads {
		for _, on := range now[w.name] {
			if on == node {
				free -= w.memory
			}
		}
	}
	return free
}

func (o *outages) checkNode(now placed, node string) {
	free := o.free(now, node)
	for _, w := range o.workloads {
		switch waits := len(now[w.name]) < w.replicas && (w.home == "" || w.home == node); {
		case free < 0:
			o.Fatalf("%s is overbooked: %v", node, now)
		case waits && w.home == node && o.ran[w.name]:
			o.Fatalf("%+v has lost its room: %v", *w, now)
		case waits && w.memory <= free:
			o.Fatalf("%+v waits although it fits on %s: %v", *w, node, now)
		}
	}
}

// checkOrder fails if a service has no replica, and further replicas of others have just got its room on a node.
func (o *outages) checkOrder(before, now placed, node string) {
	free := o.free(now, node)
	for _, w := range o.workloads {
		added := 0
		for slot, on := range now[w.name] {
			if on == node && before[w.name][slot] != node {
				added++
			}
		}
		free += w.memory * int64(min(added, max(len(now[w.name])-1, 0)))
	}
	for _, w := range o.workloads {
		if len(now[w.name]) == 0 && (w.home == "" || w.home == node) && w.memory <= free {
			o.Fatalf("%+v has no replica, but second ones have got room on %s: %v, after %v", *w, node, now, before)
		}
	}
}
