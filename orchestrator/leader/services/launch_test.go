package services

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

func withMounts(mounts ...mount.Mount) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: mounts, StopGracePeriod: new(2 * time.Minute)}
	}
}

var dataDirectory = mount.Mount{Type: mount.TypeBind, Source: "/srv/data", Target: "/data"}

func desired(state swarm.TaskState) func(*store.Task) bool {
	return func(t *store.Task) bool { return t.DesiredState == state }
}

// prepare reports the task of version 2 as ready on n1.
func (cl *testCluster) prepare(message string) {
	next := *cl.tasks(func(t *store.Task) bool { return t.SpecVersion == 2 })[0]
	next.NodeID, next.Status.State, next.Status.Message = "n1", swarm.TaskStateReady, message
	cl.do(func(tx *store.Tx) { tx.Update(&next) })
}

func TestSlowPredecessor(t *testing.T) {
	for name, mounts := range map[string][]mount.Mount{"without data": nil, "with data": {dataDirectory}} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(cl *testCluster) {
				cl.nodes(1)
				cl.createService(replicas(1), withMounts(mounts...))
				cl.advance(time.Second)
				old := cl.tasks(running)[0]
				cl.agentsPaused = true
				cl.update(forceUpdate)
				cl.prepare("prepared")
				cl.advance(2*time.Minute + 50*time.Second)
				cl.expect(1, "waiting during the grace period", desired(swarm.TaskStateReady))
				cl.advance(time.Minute)
				cl.expect(len(mounts), "waiting after the grace period", func(t *store.Task) bool {
					return t.DesiredState == swarm.TaskStateReady && strings.HasPrefix(t.Status.Err, tasklife.WaitingFor+old.ID)
				})
				cl.endTask(old, swarm.TaskStateShutdown)
				cl.expect(1, "allowed to start", desired(swarm.TaskStateRunning))
			})
		})
	}
}

// Only the node knows whether two tasks have the same directory.
func TestNodeAsksToStopFirst(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		cl.nodes(1)
		cl.createService(replicas(1), func(s *swarm.ServiceSpec) {
			withMounts(dataDirectory)(s)
			s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
		})
		cl.advance(time.Second)
		cl.agentsPaused = true
		cl.update(forceUpdate)
		cl.prepare("prepared")
		cl.expect(1, "at version 1", atVersion(1))
		cl.prepare(tasklife.NeedsStopFirst)
		cl.expect(0, "at version 1", atVersion(1))
		cl.agentsPaused = false
		cl.advance(10 * time.Second)
		cl.expect(1, "at version 2", atVersion(2))
		cl.expectUpdate(swarm.UpdateStateCompleted)
	})
}
