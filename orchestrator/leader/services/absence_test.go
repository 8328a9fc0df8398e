package services

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

// resident is a generated service with a task on n1, the node that loses meshd.
type resident struct {
	name string
	kind residentKind
	// networks has a bit for each network.
	networks int
	fails    bool
}

type residentKind int

const (
	movable residentKind = iota
	bound                // a constraint allows only n1
	globalEverywhere
	globalOnlyThere
	residentKinds
)

const residentNetworks = 3

// settle creates the residents and their running tasks. The ID of a task is the name of its service and that of its node.
func (cl *testCluster) settle(residents []resident) {
	cl.do(func(tx *store.Tx) {
		for i := range residentNetworks {
			tx.Create(&store.Network{Network: swarm.Network{ID: fmt.Sprint("net", i)}})
		}
		for _, r := range residents {
			s, nodes, slot := &store.Service{SpecVersion: 1}, []string{"n1"}, 1
			s.ID, s.Spec.Name, s.Spec.Mode = r.name, r.name, replicas(1)
			s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "image"}
			if r.kind == bound || r.kind == globalOnlyThere {
				s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==n1"}}
			}
			if r.kind >= globalEverywhere {
				s.Spec.Mode, slot = swarm.ServiceMode{Global: &swarm.GlobalService{}}, 0
			}
			if r.kind == globalEverywhere {
				nodes = append(nodes, "n2")
			}
			tx.Create(s)
			tx.Create(&store.Spec{ServiceID: s.ID, Number: 1, Template: s.Spec.TaskTemplate})
			for _, node := range nodes {
				t := &store.Task{SpecVersion: 1}
				t.ID, t.ServiceID, t.NodeID, t.Slot = r.name+node, s.ID, node, slot
				t.DesiredState, t.Status.State = swarm.TaskStateRunning, swarm.TaskStateRunning
				for i := range residentNetworks {
					if r.networks&(1<<i) != 0 {
						attachment := swarm.NetworkAttachment{Network: swarm.Network{ID: fmt.Sprint("net", i)}}
						t.NetworksAttachments = append(t.NetworksAttachments, attachment)
					}
				}
				tx.Create(t)
			}
		}
	})
}

// pinnedNetworks returns the networks on which serving tasks have to stay.
func pinnedNetworks(residents []resident) (pinned int) {
	for range residents {
		for _, r := range residents {
			if !r.fails && (r.kind == bound || r.kind == globalOnlyThere || r.kind == movable && r.networks&pinned != 0) {
				pinned |= r.networks
			}
		}
	}
	return pinned
}

// expectTraffic checks which tasks on n1 keep their traffic, and that exactly the other movable ones have successors.
func (cl *testCluster) expectTraffic(residents []resident) {
	pinned := pinnedNetworks(residents)
	leaves := func(r resident) bool { return r.kind == movable && (r.fails || r.networks&pinned == 0) }
	for _, r := range residents {
		bypassed := r.kind == globalEverywhere &&
			slices.ContainsFunc(residents, func(o resident) bool { return leaves(o) && o.networks&r.networks != 0 })
		var keeps, replaced bool
		cl.store.View(func(v *store.View) {
			keeps = tasklife.KeepsTraffic(v.Task(r.name + "n1"))
			for t := range v.EachTaskOfService(r.name) {
				replaced = replaced || t.Slot != 0 && t.NodeID == "n2" && running(t)
			}
		})
		if want := !r.fails && !leaves(r) && !bypassed; keeps != want || replaced != leaves(r) {
			cl.Errorf("%s keeps its traffic: %v, want %v; is replaced: %v, want %v; of %+v", r.name, keeps, want, replaced, leaves(r), residents)
		}
	}
}

func TestGeneratedAbsences(t *testing.T) {
	for seed := range uint64(100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			residents := make([]resident, 2+rng.IntN(4))
			for i := range residents {
				kind := residentKind(max(0, rng.IntN(int(residentKinds)+1)-1))
				residents[i] = resident{name: fmt.Sprint("s", i), kind: kind, networks: rng.IntN(1 << residentNetworks)}
			}
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(2)
				cl.settle(residents)
				cl.node("n1", func(n *store.Node) { n.Status.State, n.Responds = swarm.NodeStateDown, true })
				for {
					cl.advanceInSteps(5*keptPoll, 500*time.Millisecond)
					cl.expectTraffic(residents)
					r := &residents[rng.IntN(len(residents))]
					if r.fails {
						return
					}
					r.fails = true
					cl.failed.Store(r.name+"n1", true)
				}
			})
		})
	}
}

func TestRecoveredTaskGetsItsTrafficBack(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		defer cl.startScheduler()()
		cl.nodes(2)
		residents := []resident{{name: "db", kind: bound, networks: 1, fails: true}}
		cl.settle(residents)
		cl.failed.Store("dbn1", true)
		cl.node("n1", func(n *store.Node) { n.Status.State, n.Responds = swarm.NodeStateDown, true })
		cl.advance(2 * keptPoll)
		cl.expectTraffic(residents)
		cl.failed.Clear()
		residents[0].fails = false
		cl.advance(2 * keptPoll)
		cl.expectTraffic(residents)
	})
}

func TestOpenConnectionsOutlastTheTraffic(t *testing.T) {
	for name, c := range map[string]struct {
		failed, writes, held bool
		web, cache           time.Duration
	}{
		"serving":                       {web: finishTime, cache: finishTime},
		"failed":                        {failed: true},
		"writing":                       {writes: true, cache: finishTime}, // only web gets a successor
		"writing before a held version": {writes: true, held: true, cache: finishTime},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				defer cl.startScheduler()()
				cl.nodes(2)
				cl.settle([]resident{{name: "web", kind: movable, networks: 1}, {name: "cache", kind: globalEverywhere, networks: 1}})
				for _, id := range []string{"web", "cache"} {
					if c.failed {
						cl.failed.Store(id+"n1", true)
					}
					if c.writes {
						cl.mountShare(id)
					}
				}
				if c.held {
					cl.holdWithoutMounts("web")
				}
				cl.node("n1", func(n *store.Node) { n.Status.State, n.Responds = swarm.NodeStateDown, true })
				if web, cache := cl.timeFinishing(); web != c.web || cache != c.cache {
					t.Errorf("web and cache keep their connections for %v and %v, want %v and %v", web, cache, c.web, c.cache)
				}
			})
		})
	}
}

func (cl *testCluster) mountShare(service string) {
	cl.do(func(tx *store.Tx) {
		s := *tx.Service(service)
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/nfs", Target: "/data"}}}
		tx.Update(&s)
	})
}

// holdWithoutMounts deploys a version of a service that has no mounts, and may not start.
func (cl *testCluster) holdWithoutMounts(service string) {
	cl.do(func(tx *store.Tx) {
		s := *tx.Service(service)
		s.PreviousSpec, s.Hold = new(s.Spec), &store.Hold{Serving: s.SpecVersion, Since: time.Now(), Failed: true}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
		s.SpecVersion++
		tx.Update(&s)
		tx.Create(&store.Spec{ServiceID: s.ID, Number: s.SpecVersion, Template: s.Spec.TaskTemplate})
	})
}

// timeFinishing returns for how long the tasks of two residents on n1 keep their connections without getting new ones.
func (cl *testCluster) timeFinishing() (web, cache time.Duration) {
	const step = 100 * time.Millisecond
	times := map[string]time.Duration{}
	for range 3 * finishTime / step {
		cl.advance(step)
		cl.store.View(func(v *store.View) {
			for t := range v.EachTaskOnNode("n1") {
				if t.Finishing && !tasklife.KeepsTraffic(t) {
					times[t.ServiceID] += step
				}
			}
		})
	}
	return times["web"].Round(time.Second), times["cache"].Round(time.Second)
}
