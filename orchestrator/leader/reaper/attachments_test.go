package reaper

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/store/storetest"
)

// Attachments are removed with their node, whatever their state. Those of other nodes stay.
func TestAttachmentsOfLostNodeAreRemoved(t *testing.T) {
	runCluster(t, func(cl *testCluster) {
		for _, node := range []string{"up", "down"} {
			k := &store.Task{}
			k.ID, k.NodeID, k.DesiredState = "at-"+node, node, swarm.TaskStateRunning
			k.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{}
			cl.do(func(tx *store.Tx) { tx.Create(k) })
		}
		if got := cl.remaining(); got != "at-down at-up" {
			t.Errorf("before the nodes changed: %s", got)
		}
		state := func(id string, s swarm.NodeState) {
			cl.do(func(tx *store.Tx) {
				n := *tx.Node(id)
				n.Status.State = s
				tx.Update(&n)
			})
		}
		state("down", swarm.NodeStateReady) // a node reports attachments before it counts as ready
		if got := cl.remaining(); got != "at-down at-up" {
			t.Errorf("node ready: %s", got)
		}
		state("down", swarm.NodeStateDown)
		if got := cl.remaining(); got != "at-up" {
			t.Errorf("down: %s", got)
		}
		cl.do(func(tx *store.Tx) { tx.Remove(tx.Node("up")) })
		if got := cl.remaining(); got != "" {
			t.Errorf("removed: %s", got)
		}
	})
}

// A new leader gets no events for what its predecessor left.
func TestLeftoversAreRemovedAtTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, prop := storetest.New()
		cl := &testCluster{T: t, store: s, prop: prop}
		attached := &store.Task{}
		attached.ID, attached.NodeID, attached.DesiredState = "attached", "removed", swarm.TaskStateRunning
		attached.Spec.NetworkAttachmentSpec = &swarm.NetworkAttachmentSpec{}
		cl.do(func(tx *store.Tx) { tx.Create(attached) })
		cl.task("", swarm.TaskStateShutdown, swarm.TaskStateRemove) // its service does not exist
		go New(Config{Store: s, Proposer: prop, Log: slog.New(slog.DiscardHandler)}).Run(t.Context())
		synctest.Wait()
		if got := cl.remaining(); got != "" {
			t.Errorf("left: %s", got)
		}
	})
}
