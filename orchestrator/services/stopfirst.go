package services

import (
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/store"
	"github.com/meshd/meshd/orchestrator/tasklife"
)

const (
	// noRoom is the suffix of the update status if new tasks cannot be started first.
	noRoom = " (stop-first: no node has room for the old and the new task of a slot at once)"
	// roomPoll is how often an update checks whether a new task waits for its predecessor.
	roomPoll = 2 * time.Second
)

// needsPlaceOf reports whether t fits on the node of old only after old has stopped.
func (c *cycle) needsPlaceOf(t, old *store.Task) bool {
	if t.NodeID != "" && t.NodeID != old.NodeID {
		return false // t belongs to another node
	}
	p := fitKey{old.NodeID, old.SpecVersion, t.SpecVersion}
	fits, known := c.fitCache[p]
	if !known {
		fits = c.fitsInPlaceOf(t, old)
		c.fitCache[p] = fits
	}
	return fits
}

// fallBackToStopFirst returns the step that stops the old tasks of a slot before the new
// one runs, although the update order is start-first. It does so if no node can take the
// new task while the old ones hold a port, resources or a place that it needs. Without
// this, such an update would never end.
func (c *cycle) fallBackToStopFirst(s *slot, t *store.Task, d *decision) step {
	if t.DesiredState != swarm.TaskStateRunning || !unschedulable(t) || c.fitsInPlaceOf == nil || d.full() {
		return step{}
	}
	st := c.stopOldTasks(s)
	if len(st.update) == 0 {
		return step{}
	}
	d.wake(c.now.Add(roomPoll))
	// Tasks that are already stopping may free enough.
	if c.anyStopping() || !slices.ContainsFunc(st.update, func(old *store.Task) bool { return c.needsPlaceOf(t, old) }) {
		return step{}
	}
	next := *t
	next.Status.Message = "waiting for the previous task to stop and free its resources"
	st.update = append(st.update, &next)
	if status := c.updateStatus(d); !strings.HasSuffix(status.Message, noRoom) {
		c.setStatus(d, status.State, status.Message+noRoom, nil)
	}
	return st
}

// needsStopFirst reports whether the node of a task does not start it, because its predecessor writes to the same data.
func needsStopFirst(t *store.Task) bool {
	return t.Status.State == swarm.TaskStateReady && t.Status.Message == tasklife.NeedsStopFirst
}

// waitsForDataOf reports whether t starts only after its predecessor old was stopped.
func waitsForDataOf(t, old *store.Task) bool { return needsStopFirst(t) && t.NodeID == old.NodeID }
