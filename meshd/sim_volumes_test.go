package meshd

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/meshd/features/volumes/volumesapi"
	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

// dataCluster is a manager that runs no tasks, and three workers.
type dataCluster struct{ *user }

func runDataCluster(t *testing.T, test func(c dataCluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := dataCluster{&user{simulation: newSimulation(t, 1, 1, 3)}}
		defer c.close()
		c.setAvailability(c.nodes[0], swarm.NodeAvailabilityDrain)
		test(c)
	})
}

func (c dataCluster) expect(status int, method, path string, in, out any) string {
	c.Helper()
	got, message := c.nodes[0].call(c.ctx(), method, path, in, out)
	if got != status {
		c.Fatalf("%s %s: status %d, want %d: %s", method, path, got, status, message)
	}
	return message
}

func (c dataCluster) setAvailability(n *simNode, a swarm.NodeAvailability) {
	c.Helper()
	c.eventually("the node is updated", func() bool { return c.availability(c.nodes[0], n.id, a) == http.StatusOK })
}

func (c dataCluster) change(fn func(*store.Tx)) {
	m := c.nodes[0].control()
	c.must(store.Transact(c.ctx(), m.Store(), m, func(tx *store.Tx) error { fn(tx); return nil }))
}

// create creates a service with one replica and the volume "data".
func (c dataCluster) create(name string, changes ...func(*swarm.ServiceSpec)) {
	c.Helper()
	s := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "image", Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}}
	for _, change := range changes {
		change(&s)
	}
	c.expect(http.StatusCreated, http.MethodPost, "/services/create", s, nil)
}

func (c dataCluster) forceUpdate(name string, changes ...func(*swarm.ServiceSpec)) {
	c.Helper()
	var s swarm.Service
	c.expect(http.StatusOK, http.MethodGet, "/services/"+name, nil, &s)
	s.Spec.TaskTemplate.ForceUpdate++
	for _, change := range changes {
		change(&s.Spec)
	}
	c.expect(http.StatusOK, http.MethodPost, fmt.Sprintf("/services/%s/update?version=%d", name, s.Version.Index), s.Spec, nil)
}

func on(n *simNode) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id==" + n.id}}
	}
}

// await returns a task of a service's current version that should run, once ok returns true for it.
func (c dataCluster) await(name, what string, ok func(*store.Task) bool) (found *store.Task) {
	c.Helper()
	c.until(name+" "+what, func(v *store.View) error {
		s := v.ServiceByName(name)
		for _, t := range v.TasksOfService(s.ID) {
			if tasklife.Wanted(t) && t.SpecVersion == s.SpecVersion && ok(t) {
				found = t
				return nil
			}
		}
		return fmt.Errorf("no such task")
	})
	return found
}

func (c dataCluster) runs(name string) (*simNode, *store.Task) {
	c.Helper()
	t := c.await(name, "runs", func(t *store.Task) bool { return t.Status.State == swarm.TaskStateRunning })
	return c.nodes[slices.IndexFunc(c.nodes, func(n *simNode) bool { return n.id == t.NodeID })], t
}

func (c dataCluster) runsOn(name string, want *simNode) {
	c.Helper()
	if n, _ := c.runs(name); n != want {
		c.Fatalf("%s runs on %s, want %s", name, n.name, want.name)
	}
}

func (c dataCluster) waits(name, because string) {
	c.Helper()
	c.await(name, "waits: "+because, func(t *store.Task) bool {
		return !tasklife.Placed(t) && strings.Contains(t.Status.Err, because) && strings.Contains(t.Status.Err, "meshctl volume release data")
	})
}

func (c dataCluster) other(than *simNode) *simNode {
	return c.nodes[1+slices.Index(c.nodes, than)%3]
}

// crowd makes a node the scheduler's last choice.
func (c dataCluster) crowd(n *simNode) {
	c.create("load", on(n), func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Mounts, s.Mode.Replicated = nil, &swarm.ReplicatedService{Replicas: new(uint64(3))}
	})
	c.runs("load")
}

func TestTaskStaysWithItsVolume(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.create("db")
		home, _ := c.runs("db")
		c.crowd(home)
		c.forceUpdate("db")
		c.runsOn("db", home)
		c.expect(http.StatusConflict, http.MethodPost, "/mesh/volumes/data/release", nil, nil)

		_, before := c.runs("db")
		home.crash()
		c.waits("db", "which is down")
		home.start()
		if _, after := c.runs("db"); after.ID != before.ID {
			c.Error("the task was replaced although it ran all the time")
		}

		c.setAvailability(home, swarm.NodeAvailabilityDrain)
		c.waits("db", "whose availability is drain")
		c.setAvailability(home, swarm.NodeAvailabilityActive)
		c.runsOn("db", home)

		c.forceUpdate("db", on(c.other(home)))
		c.waits("db", "which the constraints")
		c.expect(http.StatusOK, http.MethodDelete, "/services/db", nil, nil)
		c.create("renamed")
		c.runsOn("renamed", home)

		home.crash()
		c.change(func(tx *store.Tx) { tx.Remove(tx.Node(home.id)) })
		c.waits("renamed", "which was removed")
		c.expect(http.StatusNotFound, http.MethodPost, "/mesh/volumes/dta/release", nil, nil)
		c.expect(http.StatusOK, http.MethodPost, "/mesh/volumes/data/release?dry-run=1", nil, nil)
		c.waits("renamed", "which was removed")
		c.expect(http.StatusOK, http.MethodPost, "/mesh/volumes/data/release", nil, nil)
		now, _ := c.runs("renamed")
		var list []volumesapi.Volume
		c.expect(http.StatusOK, http.MethodGet, "/mesh/volumes", nil, &list)
		if len(list) != 1 || list[0].NodeID != now.id || !slices.Equal(list[0].Services, []string{"renamed"}) {
			c.Errorf("volumes after the release: %+v", list)
		}
	})
}

func TestTaskPrefersItsVolume(t *testing.T) {
	for name, setUp := range map[string]func(c dataCluster){
		"label": func(c dataCluster) {
			c.create("db", func(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.Volume: volumes.Anywhere} })
		},
		"label of the cluster": func(c dataCluster) {
			c.change(func(tx *store.Tx) {
				next := *tx.Cluster()
				next.Spec.Labels = map[string]string{label.Volume: volumes.Anywhere}
				tx.Update(&next)
			})
			c.create("db", func(s *swarm.ServiceSpec) { // the old task has the port until it has stopped
				port := swarm.PortConfig{TargetPort: 1, PublishedPort: 1, PublishMode: swarm.PortConfigPublishModeHost}
				s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{port}}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			runDataCluster(t, func(c dataCluster) {
				setUp(c)
				home, _ := c.runs("db")
				c.crowd(home)
				c.forceUpdate("db")
				c.runsOn("db", home)
				home.crash()
				c.await("db", "runs elsewhere", func(t *store.Task) bool { return t.NodeID != home.id && t.Status.State == swarm.TaskStateRunning })
				next, _ := c.runs("db")
				home.start()
				c.forceUpdate("db")
				c.runsOn("db", next)
			})
		})
	}
}

// A primary and its replica may use one name for their volumes.
func TestServicesWithOneVolumeName(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.create("primary", on(c.nodes[1]))
		c.runsOn("primary", c.nodes[1])
		c.create("backup")
		c.runsOn("backup", c.nodes[1])
		c.create("replica", on(c.nodes[2]))
		c.runsOn("replica", c.nodes[2])
		c.forceUpdate("replica", func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = nil })
		c.runsOn("replica", c.nodes[2])
	})
}

func TestVolumesOnTwoNodes(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		withLogs := func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Mounts = append(s.TaskTemplate.ContainerSpec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "logs", Target: "/logs"})
		}
		onlyLogs := func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts = nil; withLogs(s) }
		c.create("other", on(c.nodes[1]))
		c.create("db", on(c.nodes[2]), onlyLogs)
		c.runs("other")
		c.runs("db")
		c.forceUpdate("db", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = nil
			s.TaskTemplate.ContainerSpec.Mounts = append(s.TaskTemplate.ContainerSpec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"})
		})
		c.runsOn("db", c.nodes[2]) // the copy of another service does not count
		c.expect(http.StatusOK, http.MethodDelete, "/services/db", nil, nil)
		c.forceUpdate("other", withLogs, func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = nil })
		c.await("other", "waits", func(t *store.Task) bool { return strings.Contains(t.Status.Err, "but volume logs is on node") })
	})
}
