package meshd

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label"
	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/volumes"
)

func withReplicas(n uint64) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n} }
}

func asReader(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts[0].ReadOnly = true }

func sharedWriters(s *swarm.ServiceSpec) { s.Labels = map[string]string{label.Volume: volumes.Shared} }

func onePerNode(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1} }

func unconstrained(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = nil }

// scaleTo changes only the number of replicas, and waits for the result.
func (c dataCluster) scaleTo(name string, n uint64) {
	c.Helper()
	c.forceUpdate(name, withReplicas(n), func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate-- })
	time.Sleep(time.Minute)
}

// gathered waits until all replicas of the services run on a node.
func (c dataCluster) gathered(n *simNode, names ...string) {
	c.Helper()
	c.until(fmt.Sprint(names, " run on ", n.name), func(v *store.View) error {
		for _, name := range names {
			s := v.ServiceByName(name)
			there := slices.DeleteFunc(v.TasksOfService(s.ID), func(t *store.Task) bool {
				return t.NodeID != n.id || !tasklife.Wanted(t) || t.Status.State != swarm.TaskStateRunning || t.SpecVersion != s.SpecVersion
			})
			if uint64(len(there)) != *s.Spec.Mode.Replicated.Replicas {
				return fmt.Errorf("%s has %d tasks there", name, len(there))
			}
		}
		return nil
	})
}

// expectSaid checks the problems of volumes, and the warnings that a deploy of a service gets.
func (c dataCluster) expectSaid(service, problem, warning string) {
	c.Helper()
	c.until("the cluster says "+problem+" and "+warning, func(v *store.View) error {
		problems := slices.Collect(maps.Values(volumes.Problems(v)))
		warnings := fmt.Sprint(volumes.Warnings(v, v.ServiceByName(service), 1))
		if len(problems) > 1 || !strings.Contains(fmt.Sprintf("%+v", problems), problem) || !strings.Contains(warnings, warning) {
			return fmt.Errorf("problems %+v, warnings %s", problems, warnings)
		}
		return nil
	})
}

func TestScalingKeepsTheOwnerOfData(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.create("db", onePerNode)
		home, _ := c.runs("db")
		c.crowd(home)
		c.scaleTo("db", 0)
		c.scaleTo("db", 2)
		withData := c.await("db", "has a replica with the data", func(t *store.Task) bool { return t.NodeID == home.id })
		c.scaleTo("db", 1)
		if _, left := c.runs("db"); left.ID != withData.ID {
			c.Error("scaling down did not keep the task with the data")
		}

		c.scaleTo("db", 0)
		c.setAvailability(home, swarm.NodeAvailabilityPause)
		c.scaleTo("db", 2)
		c.scaleTo("db", 1)
		c.waits("db", "whose availability is pause")

		c.scaleTo("db", 2)
		c.setAvailability(home, swarm.NodeAvailabilityActive)
		c.scaleTo("db", 3)
		c.scaleTo("db", 1)
		if n, left := c.runs("db"); n != home || left.Slot != 3 {
			c.Errorf("slot %d is left on %s, want slot 3 on %s", left.Slot, n.name, home.name)
		}
	})
}

func TestReplicasShareTheNodeOfTheirVolume(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.create("app", sharedWriters)
		home, _ := c.runs("app")
		c.crowd(home)
		c.scaleTo("app", 3)
		c.gathered(home, "app")
		home.crash()
		c.waits("app", "which is down")
		home.start()
		c.gathered(home, "app")
	})
}

func TestOnlyAUserChoosesBetweenCopies(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.create("earlier", withReplicas(2), onePerNode)
		time.Sleep(time.Minute)
		c.expect(http.StatusOK, http.MethodDelete, "/services/earlier", nil, nil)
		time.Sleep(time.Minute)
		c.create("db")
		c.waits("db", "volume data is on 2 nodes")
		c.expectSaid("db", "[]", "cannot tell which copy")
		var copies []*store.Volume
		c.until("the copies are known", func(v *store.View) error { copies = v.VolumesNamed("data"); return nil })
		c.expect(http.StatusOK, http.MethodPost, "/mesh/volumes/data/release?node="+copies[0].NodeID, nil, nil)
		n, _ := c.runs("db")
		if n.id != copies[1].NodeID {
			c.Errorf("the task runs on %s, which lacks the remaining copy", n.name)
		}
	})
}

func TestServicesWithOneVolumeRunTogether(t *testing.T) {
	changes := map[string][]func(*swarm.ServiceSpec){"nginx": {asReader, withReplicas(2)}, "php": {sharedWriters, withReplicas(2)}}
	for _, order := range []string{"app cron nginx php", "nginx php cron app", "php app nginx cron"} {
		for _, pause := range []time.Duration{0, 5 * time.Second} {
			t.Run(fmt.Sprint(order, " ", pause), func(t *testing.T) {
				runDataCluster(t, func(c dataCluster) {
					names := strings.Fields(order)
					for _, name := range names {
						c.create(name, changes[name]...)
						time.Sleep(pause)
					}
					home, _ := c.runs("app")
					c.gathered(home, names...)
					c.forceUpdate("nginx")
					c.gathered(home, names...)
					c.expectSaid("nginx", "[]", "[]")
				})
			})
		}
	}
}

func TestFirstTaskChoosesANodeForAll(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.crowd(c.nodes[2])
		c.create("nginx", asReader, withReplicas(0), on(c.nodes[2]), func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Mounts = append(s.TaskTemplate.ContainerSpec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: "wiki", Target: "/wiki", ReadOnly: true})
		})
		c.create("app")
		c.create("wiki", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts[0].Source = "wiki" })
		c.gathered(c.nodes[2], "app", "wiki")
	})
}

func TestSplitVolume(t *testing.T) {
	for _, replicas := range []uint64{1, 2} {
		runDataCluster(t, func(c dataCluster) {
			home, other := c.nodes[1], c.nodes[2]
			release := "/mesh/volumes/data/release?node=" + other.id
			c.create("app", on(home))
			c.runs("app")
			c.create("cron", on(other), sharedWriters, withReplicas(replicas))
			c.gathered(other, "cron")
			c.expectSaid("cron", "Severity:note", "separate copies of volume data")
			if replicas == 1 {
				c.expect(http.StatusConflict, http.MethodPost, release, nil, nil)
			}
			time.Sleep(3 * time.Minute)
			c.forceUpdate("cron", unconstrained)
			c.gathered(other, "cron")
			c.expectSaid("cron", "meshctl volume release data --node", "")
			c.expect(http.StatusOK, http.MethodPost, release, nil, nil)
			c.gathered(home, "app", "cron")
			c.expectSaid("cron", "[]", "[]")
		})
	}
}

func TestSharersFollowAChangedMount(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		filled := func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts[0].Source = "filled" }
		c.create("app")
		c.create("cron")
		home, _ := c.runs("app")
		c.gathered(home, "app", "cron")
		c.create("filler", filled, asReader, on(c.other(home)))
		c.runs("filler")
		c.forceUpdate("app", filled)
		c.forceUpdate("cron", filled)
		c.gathered(c.other(home), "app", "cron")
	})
}

func TestScalingKeepsTheDataOfAFormerName(t *testing.T) {
	runDataCluster(t, func(c dataCluster) {
		c.create("db")
		home, _ := c.runs("db")
		home.crash()
		c.waits("db", "which is down")
		c.expect(http.StatusOK, http.MethodDelete, "/services/db", nil, nil)
		c.create("renamed", withReplicas(2), onePerNode)
		c.runs("renamed")
		c.scaleTo("renamed", 1)
		c.waits("renamed", "which is down")
		c.create("web", asReader, withReplicas(2))
		c.waits("web", "which is down")
		home.start()
		c.gathered(home, "renamed", "web")
	})
}
