package services

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/tasklife"
)

// Docker's client reports success as soon as it sees the state completed, so a service gets it only when it runs as requested.

// completeUpdate ends an update or a rollback, after which some slots may still have no node.
func (c *cycle) completeUpdate(unplaced int, d *decision) {
	end := func(s *swarm.UpdateStatus) { s.CompletedAt = &c.now }
	status, note := c.updateStatus(d), ""
	if strings.HasSuffix(status.Message, noRoom) {
		note = noRoom
	}
	if status.State == swarm.UpdateStateRollbackStarted {
		message := "rollback completed" + note + unplacedNote(unplaced)
		if strings.HasPrefix(status.Message, RolledBack) { // not by a user, who has to learn the reason
			message = "rollback completed: " + status.Message
		}
		c.setStatus(d, swarm.UpdateStateRollbackCompleted, message, end)
		return
	}
	c.setStatus(d, swarm.UpdateStateCompleted, "update completed"+cmp.Or(note, c.orderNote())+unplacedNote(unplaced), end)
}

// completeChange reports the end of a change that replaces no task, such as a new port or number of replicas. Such a change has no state
// before, and is never paused or rolled back.
func (c *cycle) completeChange(slots []*slot, d *decision) {
	spec, previous := &c.service.Spec, c.service.PreviousSpec
	if previous == nil || len(d.steps) > 0 || len(slots) < Tasks(spec.Mode, 0) || !c.portsAllocated() {
		return
	}
	unplaced, started := 0, time.Time{}
	for _, s := range slots {
		switch {
		case s.incumbent != nil:
			started = latest(started, s.incumbent.UpdatedAt)
		case len(s.wanted) > 0 && unschedulable(s.wanted[0]):
			unplaced++
		case len(s.wanted) > 0, c.finished(s) && tasklife.Failed(c.lastAttempt(s)):
			return
		}
	}
	switch end := started.Add(updateConfig(c.service, swarm.UpdateStateUpdating).Monitor); {
	case !c.completeWithout(unplaced, slots):
	case unplaced > 0 && reflect.DeepEqual(spec, previous): // the client repeats a request that has not completed
	case end.After(c.now):
		d.wake(end)
	default:
		requested := c.service.UpdatedAt
		c.setStatus(d, swarm.UpdateStateCompleted, "update completed"+unplacedNote(unplaced), func(s *swarm.UpdateStatus) {
			s.StartedAt, s.CompletedAt = &requested, &c.now
		})
	}
}

// portsAllocated reports whether the allocator has given the service the ports of its spec.
func (c *cycle) portsAllocated() bool {
	want := c.service.Spec.EndpointSpec
	return want == nil || slices.Equal(want.Ports, c.service.Endpoint.Spec.Ports)
}

// completeWithout reports whether a change can complete although some slots have no node. Others must run, and the change must not have
// asked for more replicas.
func (c *cycle) completeWithout(unplaced int, slots []*slot) bool {
	previous := c.service.PreviousSpec
	grown := previous != nil && Tasks(c.service.Spec.Mode, 0) > Tasks(previous.Mode, 0)
	return unplaced == 0 || !grown && slices.ContainsFunc(slots, func(s *slot) bool { return s.running })
}

func unplacedNote(unplaced int) string {
	if unplaced == 0 {
		return ""
	}
	return fmt.Sprintf("; replicas that wait for a node: %d", unplaced)
}
