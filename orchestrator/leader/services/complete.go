package services

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/meshd/meshd/orchestrator/label/elastic"
	"github.com/meshd/meshd/orchestrator/label/primary"
	"github.com/meshd/meshd/orchestrator/tasklife"
	"github.com/meshd/meshd/orchestrator/tasklife/reasons"
)

// Docker's client reports success as soon as it sees the state completed, so a service gets it only when it runs as requested.

// completeUpdate ends an update or a rollback, after which some slots may still have no node.
func (w statusWriter) completeUpdate(unplaced int) {
	end := func(s *swarm.UpdateStatus) { s.CompletedAt = &w.now }
	status, why, note := w.current(), w.why(), ""
	if why.NoRoom {
		note = noRoom
	}
	if status.State == swarm.UpdateStateRollbackStarted {
		message := "rollback completed" + note + unplacedNote(unplaced)
		if why.RolledBack { // not by a user, who has to learn the reason
			message = reasons.RolledBackText + status.Message
		}
		w.set(swarm.UpdateStateRollbackCompleted, why, message, end)
		return
	}
	why.Warning = cmp.Or(w.verdict.Worse, why.Warning)
	why.TooFew = w.verdict.TooFew && why.Warning == "" && elastic.Proxied(w.service.Spec.Labels) // a port may have another protocol
	w.set(swarm.UpdateStateCompleted, why, "update completed"+cmp.Or(note, w.orderNote())+unplacedNote(unplaced)+verdictNote(why), end)
}

// completeChange reports the end of a change that replaces no task, such as a new port or number of replicas. Such a change has no state
// before, and is never paused or rolled back.
func (u *updater) completeChange(slots []*slot, d *decision) {
	spec, previous := &u.service.Spec, u.service.PreviousSpec
	if previous == nil || len(d.steps) > 0 || len(slots) < Tasks(spec.Mode, 0) || !u.portsAllocated() {
		return
	}
	unplaced, started := 0, time.Time{}
	for _, s := range slots {
		switch {
		case s.incumbent != nil:
			started = latest(started, s.incumbent.UpdatedAt)
		case len(s.wanted) > 0 && unschedulable(s.wanted[0]):
			unplaced++
		case len(s.wanted) > 0, u.restarts.finished(s) && tasklife.Failed(u.restarts.lastAttempt(s)):
			return
		}
	}
	switch end := started.Add(updateConfig(u.service, swarm.UpdateStateUpdating).Monitor); {
	case !u.completeWithout(unplaced, slots), primary.Lacking(u.view, u.service) != "":
	case unplaced > 0 && reflect.DeepEqual(spec, previous): // the client repeats a request that has not completed
	case end.After(u.now):
		d.wake(end)
	default:
		requested := u.service.UpdatedAt
		u.status.set(swarm.UpdateStateCompleted, reasons.Update{}, "update completed"+unplacedNote(unplaced), func(s *swarm.UpdateStatus) {
			s.StartedAt, s.CompletedAt = &requested, &u.now
		})
	}
}

// portsAllocated reports whether the allocator has given the service the ports of its spec.
func (u *updater) portsAllocated() bool {
	want := u.service.Spec.EndpointSpec
	return want == nil || slices.Equal(want.Ports, u.service.Endpoint.Spec.Ports)
}

// completeWithout reports whether a change can complete although some slots have no node. Others must run, and the change must not have
// asked for more replicas.
func (u *updater) completeWithout(unplaced int, slots []*slot) bool {
	previous := u.service.PreviousSpec
	grown := previous != nil && Tasks(u.service.Spec.Mode, 0) > Tasks(previous.Mode, 0)
	return unplaced == 0 || !grown && slices.ContainsFunc(slots, func(s *slot) bool { return s.running })
}

func unplacedNote(unplaced int) string {
	if unplaced == 0 {
		return ""
	}
	return fmt.Sprintf("; replicas that wait for a node: %d", unplaced)
}
